package container

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver/prefill"
)

// To read a container's files, the engine opens the mount point of each mounted file. Since the
// security fixes of Docker 29.5.1, which Debian has backported, it opens them for writing. If a
// file is mounted inside a read-only volume, the container runs, but none of its files can be read.

// checkReadable refuses a container whose files the engine cannot read for that reason.
func checkReadable(ctx context.Context, c *connection, found container.InspectResponse) error {
	for _, outer := range found.Mounts {
		inner := slices.IndexFunc(found.Mounts, func(m container.MountPoint) bool { return strings.HasPrefix(m.Destination, outer.Destination+"/") })
		if outer.RW || inner < 0 {
			continue
		}
		if _, err := c.engine().ContainerStatPath(ctx, found.ID, "/"); !cerrdefs.IsInternal(err) {
			return nil
		}
		return fmt.Errorf("%w: the node's Docker Engine cannot copy files while %q is mounted inside the read-only volume at %q; use `ciao exec` with cat or tar",
			cluster.ErrConflict, found.Mounts[inner].Destination, outer.Destination)
	}
	return nil
}

// userOfTwin looks up a container's user in a temporary container with the same image and only the
// mounts that can hold account files. It removes that container even if ctx is cancelled.
func userOfTwin(ctx context.Context, d *Driver, id string, found container.InspectResponse) (prefill.User, error) {
	var user prefill.User
	err := d.complete(ctx, id, d.starts, slowCall, func(ctx context.Context) (err error) {
		user, err = readTwin(ctx, d, found)
		return err
	})
	if err != nil {
		return prefill.User{}, err
	}
	return user, nil
}

func readTwin(ctx context.Context, d *Driver, found container.InspectResponse) (prefill.User, error) {
	const doing = "look up the container's user"
	temporary, host := d.images.configs, &container.HostConfig{NetworkMode: "none"}
	for _, m := range found.HostConfig.Mounts {
		if slices.Contains([]string{"/etc", "/etc/passwd", "/etc/group"}, m.Target) {
			host.Mounts = append(host.Mounts, m)
		}
	}
	name := temporary.prefix() + found.ID
	if err := temporary.remove(ctx, name); err != nil { // an interrupted look-up may have left it
		return prefill.User{}, classify(doing, err)
	}
	config := &container.Config{Image: found.Image, Cmd: []string{noCommand}, Labels: temporary.labels()}
	if _, err := d.engine().ContainerCreate(ctx, config, host, nil, nil, name); err != nil {
		return prefill.User{}, fmt.Errorf("%s: %w: %v", doing, cluster.ErrUnavailable, err)
	}
	user, err := d.userOf(ctx, container.InspectResponse{ContainerJSONBase: &container.ContainerJSONBase{ID: name}, Config: found.Config})
	// If the container was garbage-collected meanwhile, the result of the look-up is invalid.
	if _, gone := d.engine().ContainerInspect(ctx, name); gone != nil {
		err = fmt.Errorf("%s: %w: %v", doing, cluster.ErrUnavailable, gone)
	}
	return user, errors.Join(err, classify(doing, temporary.remove(ctx, name)))
}
