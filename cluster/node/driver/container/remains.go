package container

import (
	"context"
	"errors"
	"slices"
	"syscall"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
)

var _ driver.Relinquisher = (*Driver)(nil)

// Relinquish implements driver.Relinquisher, for mounted and covered VOLUME directories. The engine
// can still remove a volume whose directory is gone. Nothing is listed for a remote engine.
func (d *Driver) Relinquish(ctx context.Context, id, _ string) (all []storage.Remains, err error) {
	doing := "look up the VOLUME directories of instance " + id
	if err := d.awaitPending(ctx, id); err != nil {
		return nil, classify(doing, err)
	}
	found, known, err := d.inspect(ctx, id)
	if err != nil {
		return nil, err
	}
	kept, err := d.keptSource(ctx, id)
	if err != nil && !errors.Is(err, errUnreadable) {
		return nil, err
	}
	own := kept.kept.Volumes
	if known && d.owns(found.Config.Labels) && !isProbe(found) {
		own = ownVolumes(found, own)
	}
	for _, v := range own {
		directory, err := d.directoryOf(ctx, v.Name, found.Mounts)
		if err != nil && !cerrdefs.IsNotFound(err) {
			return nil, classify(doing, err)
		}
		if err == nil && exists(directory) && holdsFiles(container.MountPoint{Type: mount.TypeVolume, Source: directory}) {
			files := []storage.RemainingFile{{Path: directory, Kind: storage.RemainingDirectory}}
			all = append(all, storage.Remains{Role: cluster.PartImageVolume, Target: v.Target, Files: files})
		}
	}
	return all, nil
}

// directoryOf returns the directory of an engine volume's files.
func (c *connection) directoryOf(ctx context.Context, name string, mounts []container.MountPoint) (string, error) {
	if at := slices.IndexFunc(mounts, func(m container.MountPoint) bool { return m.Name == name }); at >= 0 && mounts[at].Source != "" {
		return mounts[at].Source, nil
	}
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	found, err := c.engine().VolumeInspect(ctx, name)
	return found.Mountpoint, err
}

// annexName names the engine volume that holds deleted VOLUME directories when the engine and the
// node's volumes are on different file systems.
func (c *connection) annexName() string { return c.name("trash-" + c.config.Cluster) }

// Annex implements driver.Relinquisher.
func (c *connection) Annex(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	labels := map[string]string{LabelCluster: c.config.Cluster, LabelNode: c.config.Node}
	made, err := c.engine().VolumeCreate(ctx, volume.CreateOptions{Name: c.annexName(), Labels: labels})
	if err != nil && full(err.Error()) {
		return "", errors.Join(err, syscall.ENOSPC)
	}
	return made.Mountpoint, classify("create the volume "+c.annexName(), err)
}
