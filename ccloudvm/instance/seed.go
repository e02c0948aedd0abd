package instance

import (
	"os"
	"regexp"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm/seed"
)

func writeSeed(l Layout, r *Record, userData []byte) error {
	return writeSeedFiles(l, r, seed.Seed{UserData: userData})
}

// rewriteSeed is writeSeed for user data that the instance already had.
func rewriteSeed(l Layout, r *Record, userData []byte) error {
	return writeSeedFiles(l, r, seed.Seed{UserData: userData, Accepted: true})
}

var (
	hostsKey   = regexp.MustCompile(`(?m)^(  "manage_etc_hosts"|manage_etc_hosts):`)
	firstBrace = regexp.MustCompile(`(?m)^\{\n`)
)

// preserveHosts migrates the seed of an earlier release, with which cloud-init rewrote /etc/hosts
// at every boot.
func preserveHosts(l Layout, r *Record) error {
	userData, err := os.ReadFile(l.file(r.Name, userDataFile))
	if err != nil || hostsKey.Match(userData) {
		return nil // the seed boots as it is
	}
	if brace := firstBrace.FindIndex(userData); brace != nil {
		return rewriteSeed(l, r, slices.Insert(userData, brace[1], []byte("  \"manage_etc_hosts\": false,\n")...))
	}
	return rewriteSeed(l, r, append(userData, "\nmanage_etc_hosts: false\n"...)) // a clone's is YAML
}

func writeSeedFiles(l Layout, r *Record, s seed.Seed) error {
	network, err := networkConfig(r)
	if err != nil {
		return err
	}
	s.InstanceID, s.Hostname, s.NetworkConfig = r.UUID, r.Name, network
	if err := seed.Write(l.file(r.Name, seedFile), s); err != nil {
		return hostError("cannot write the seed", err)
	}
	// Last, because preserveHosts reads it to see whether the seed is migrated.
	if err := writeFile(l.file(r.Name, userDataFile), s.UserData); err != nil {
		return hostError("cannot write the cloud-config", err)
	}
	return nil
}
