package vm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
)

var (
	_ driver.Resizer      = (*Driver)(nil)
	_ driver.VolumeGrower = (*Driver)(nil)
)

// Resize implements driver.Resizer.
func (d *Driver) Resize(ctx context.Context, id string, to cluster.Requirements) error {
	c := d.carrier(id)
	described, err := c.describe()
	if errors.Is(err, fs.ErrNotExist) || err == nil && (described.Base == "" || to.DiskMiB <= described.DiskMiB) {
		return nil
	}
	grown := false
	if err == nil {
		grown, err = c.growOpen(ctx, rootNode, to.DiskMiB)
	}
	if described.DiskMiB = to.DiskMiB; err == nil && !grown {
		err = c.growRoot(ctx, described)
	}
	return driver.Classify(cluster.Wrap(err, "grow the root disk"))
}

// GrowVolume implements driver.VolumeGrower.
func (d *Driver) GrowVolume(ctx context.Context, id, volume string, mib int64) (bool, error) {
	grown, err := d.carrier(id).growOpen(ctx, diskID(volume), mib)
	return grown, driver.Classify(err)
}

// growOpen grows a disk through QEMU. It returns false if no QEMU has the disk open.
func (c carrier) growOpen(ctx context.Context, node string, mib int64) (bool, error) {
	if running, err := c.Running(); err != nil || !running {
		return false, err
	}
	monitor, err := c.monitor(ctx)
	if err != nil {
		return false, fmt.Errorf("%w: %w", cluster.ErrUnavailable, err)
	}
	defer monitor.Close()
	has, err := monitor.Grow(ctx, node, mib<<20)
	if errors.As(err, new(*qemu.CommandError)) {
		err = fmt.Errorf("%w: %w", cluster.ErrConflict, err)
	}
	return has, err
}

// growRoot grows a stopped machine's root disk to at least the size in its description.
func (c carrier) growRoot(ctx context.Context, described description) error {
	if described.Base == "" || described.DiskMiB == 0 {
		return nil
	}
	base := storage.File{Path: c.File(baseFile), Format: cluster.ImageFormat(described.Base)}
	if err := disk.GrowOverlay(ctx, c.File(diskFile), base, described.DiskMiB<<20); err != nil {
		return usable(ctx, err)
	}
	return nil
}
