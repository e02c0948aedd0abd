package container

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Clean deletes every container and network of this node, and what killed engines left of
// unfinished containers. It is for removing a cluster. The node's network plugin must run.
func (d *Driver) Clean(ctx context.Context) error {
	found, err := d.containers(ctx)
	if err != nil {
		return err
	}
	errs := make([]error, len(found))
	d.each(len(found), func(i int) {
		errs[i] = d.remove(ctx, found[i].Labels[LabelInstance], found[i].ID, found[i].State == container.StateRunning, withVolumes)
	})
	if err := errors.Join(errs...); err != nil {
		return classify("remove the containers of this node", err)
	}
	if err := d.images.configs.collect(ctx); err != nil {
		return err
	}
	if err := d.endNetworks(ctx); err != nil {
		return err
	}
	if err := d.forgetAllHooked(ctx); err != nil {
		return err
	}
	if err := d.forgetAllKept(ctx); err != nil {
		return err
	}
	if err := d.removeVolumes(ctx, []ownVolume{{Name: d.annexName(), Target: "the trash"}}); err != nil {
		return err
	}
	if err := d.images.dropAll(ctx); err != nil {
		return err
	}
	if err := d.images.dropPrivate(ctx); err != nil {
		return err
	}
	return d.unmountAbandoned(ctx)
}

// pendingCreateTimeout is how long the engine may take for one create.
const pendingCreateTimeout = 20 * time.Second

// AwaitPendingCreates makes sure that no container of these instances appears later. A killed
// launcher may have left creates that the engine still carries out without showing them. But the
// engine reserves a container's name first. So this method takes the names itself, with containers
// that never start; their image must exist. It is for removing a cluster, before Clean.
func (d *Driver) AwaitPendingCreates(ctx context.Context, image string, instances []string) error {
	errs := make([]error, len(instances))
	d.each(len(instances), func(i int) { errs[i] = d.awaitPendingCreate(ctx, image, instances[i]) })
	return classify("wait for containers that the engine still creates", errors.Join(errs...))
}

func (d *Driver) awaitPendingCreate(ctx context.Context, image, id string) error {
	ctx, cancel := context.WithTimeout(ctx, pendingCreateTimeout)
	defer cancel()
	labels := map[string]string{LabelCluster: d.config.Cluster, LabelNode: d.config.Node, LabelInstance: id}
	for {
		_, known, err := d.inspect(ctx, id)
		if err != nil || known {
			return err
		}
		_, err = d.engine().ContainerCreate(ctx, &container.Config{Image: image, Labels: labels}, nil, nil, nil, d.name(id))
		// the other container appears in a moment, or never
		if !cerrdefs.IsConflict(err) {
			return err
		}
		if waited := wait.Sleep(ctx, 20*time.Millisecond); waited != nil {
			return fmt.Errorf("instance %s: %w", id, errors.Join(err, waited))
		}
	}
}

// endNetworks removes this node's networks when no container is left. If the engine says that a
// network is in use, that is because an earlier engine was killed during a start and left an
// endpoint without a container.
func (d *Driver) endNetworks(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	left, err := d.engine().NetworkList(ctx, network.ListOptions{Filters: d.mine()})
	if err != nil {
		return classify("list the networks of this node", err)
	}
	for _, one := range left {
		if err := d.endNetwork(ctx, one.ID); err != nil && !cerrdefs.IsNotFound(err) {
			return classify("remove the network "+one.Name, err)
		}
	}
	return nil
}

func (d *Driver) endNetwork(ctx context.Context, id string) error {
	found, err := d.engine().NetworkInspect(ctx, id, network.InspectOptions{})
	if err != nil {
		return err
	}
	for _, endpoint := range found.Containers {
		if err := d.engine().NetworkDisconnect(ctx, id, endpoint.Name, true); err != nil && !cerrdefs.IsNotFound(err) {
			return err
		}
	}
	if err = d.engine().NetworkRemove(ctx, id); inUse(err) {
		return fmt.Errorf("the Docker Engine counts endpoints there that no container has; restart the engine and try again: %w: %w", cluster.ErrUnavailable, err)
	}
	return err
}

// While the engine creates a container, it mounts the container's first layer. If it is killed
// then, the mount stays, because the next engine does not know the container.

// initialLayer matches the mount point of a first layer below the engine's directory (overlay2, its
// default storage).
const initialLayer = "overlay2/*-init/merged"

// startPrecision is how much earlier than the truth the kernel may report a process's start. It is
// far less than an engine needs before it can create a container.
const startPrecision = 20 * time.Millisecond

// unmountAbandoned removes mounts that earlier engines left while they created containers. Nothing
// uses them.
func (d *Driver) unmountAbandoned(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	info, err := d.engine().Info(limited)
	if err != nil {
		return classify("ask the Docker Engine for its directory", err)
	}
	if info.Driver != "overlay2" {
		return nil
	}
	started, _, err := d.engineStarted(ctx)
	if err != nil || started.IsZero() {
		return err // this engine's own mounts are unknown
	}
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		return !abandoned(m, filepath.Join(info.DockerRootDir, initialLayer), started), false
	})
	if err != nil {
		return fmt.Errorf("list what is mounted: %w", err)
	}
	for _, m := range mounts {
		d.log.Warn("unmounting a layer that an earlier Docker Engine left", "layer", m.Mountpoint)
		if err := unmount(m.Mountpoint); err != nil {
			return fmt.Errorf("unmount %s, which an earlier Docker Engine left: %w", m.Mountpoint, err)
		}
	}
	return nil
}

// unmount succeeds if nothing is mounted there, because several nodes of a machine may clean up
// together.
func unmount(point string) error {
	err := unix.Unmount(point, unix.UMOUNT_NOFOLLOW)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) { // umount(2): not a mount point
		return nil
	}
	return err
}

// abandoned says whether a mount is a first layer from before the engine's start. The layer's
// directory changes when its mount point is made, which gives the time.
func abandoned(m *mountinfo.Info, pattern string, engineStarted time.Time) bool {
	if matched, err := filepath.Match(pattern, m.Mountpoint); err != nil || !matched || m.FSType != "overlay" {
		return false
	}
	layer, err := os.Stat(filepath.Dir(m.Mountpoint))
	return err == nil && layer.ModTime().Before(engineStarted.Add(startPrecision))
}
