package etcdstore

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// versionTimeout bounds the question to one member, which may be down.
const versionTimeout = 2 * time.Second

// checkVersions refuses a cluster with a member that can lose a watch's events, because the store
// depends on them. A member that does not answer is accepted.
func checkVersions(ctx context.Context, client *clientv3.Client, endpoints []string) error {
	for _, endpoint := range endpoints {
		asking, cancel := context.WithTimeout(ctx, versionTimeout)
		status, err := client.Status(asking, endpoint)
		cancel()
		if err != nil {
			continue
		}
		if needed := neededVersion(status.Version); needed != "" {
			return fmt.Errorf("etcd at %s has version %s, which can lose events; upgrade it to %s or newer", endpoint, status.Version, needed)
		}
	}
	return nil
}

// neededVersion is the first version of the same series that does not lose events; empty if the
// given one does not.
func neededVersion(version string) string {
	var major, minor, patch int
	if n, _ := fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch); n != 3 {
		return ""
	}
	switch {
	case major < 3 || major == 3 && minor < 4 || major == 3 && minor == 4 && patch < 25:
		return "3.4.25"
	case major == 3 && minor == 5 && patch < 8:
		return "3.5.8"
	}
	return ""
}
