package vm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Stores implements driver.Storer. A machine has a volume as a disk.
func (d *Driver) Stores(content cluster.VolumeContent) bool { return content == cluster.ContentDisk }

// reachable refuses volumes that are not disks.
func reachable(volumes []driver.Volume) error {
	for _, v := range volumes {
		if v.Place.Content() != cluster.ContentDisk {
			return fmt.Errorf("volume %s: %w: a virtual machine can only use a disk", v.Name, cluster.ErrInvalid)
		}
	}
	return nil
}

// opener opens files for QEMU, which may not open them itself, and returns their paths there.
type opener struct {
	file func(path string, flag int) string
	key  func(storage.Key) string
}

// diskOf describes a volume to QEMU.
func diskOf(v driver.Volume, open opener) qemu.Disk {
	disk := qemu.Disk{Flat: true, ID: diskID(v.ID), Serial: serial(v.ID), ReadOnly: v.ReadOnly}
	if remote := v.Place.RBD; remote != (storage.RBD{}) {
		disk.RBD = &qemu.RBD{
			Configuration: remote.Configuration, Pool: remote.Pool, Namespace: remote.Namespace, Image: remote.Image, User: remote.User, Key: open.key(remote.Key),
		}
		return disk
	}
	flag := os.O_RDWR
	if v.ReadOnly {
		flag = os.O_RDONLY
	}
	disk.Path, disk.Format = open.file(v.Place.File.Path, flag), string(v.Place.File.Format)
	return disk
}

// diskID is QEMU's name of a volume.
func diskID(volume string) string { return "volume-" + serial(volume) }

// serial is the guest's name of a volume, in /dev/disk/by-id/virtio-SERIAL. It is the beginning of
// the id, because a serial has at most 20 bytes.
func serial(id string) string { return id[:min(20, len(id))] }

// releaseWait is how long a guest may take to release a disk.
const releaseWait = 20 * time.Second

// Attach implements driver.Attacher. QEMU gets the disk before the description does. If the
// launcher is killed in between, the controller repeats the order.
func (d *Driver) Attach(ctx context.Context, id string, v driver.Volume) error {
	return d.AttachConfirmed(ctx, id, v, nil)
}

// AttachConfirmed implements driver.Confirmer.
func (d *Driver) AttachConfirmed(ctx context.Context, id string, v driver.Volume, confirm func(context.Context) error) error {
	err := d.change(ctx, id, func(monitor *qemu.Monitor, described *description) error {
		if err := reachable([]driver.Volume{v}); err != nil || described.boots(v.ID) {
			return err
		}
		next := *described
		if described.place(v.ID) < 0 {
			next.Volumes = append(slices.Clone(described.Volumes), v)
		}
		if v.Place.RBD != (storage.RBD{}) {
			if err := d.makeRoom(ctx, id, next); err != nil {
				return err
			}
		}
		if err := plug(ctx, monitor, v, confirm); err != nil {
			return err
		}
		*described = next
		return nil
	})
	return driver.Classify(cluster.Wrap(err, "attach volume %s", v.Name))
}

// makeRoom raises the limits of the running machine's control group to what QEMU needs for its
// volumes.
func (d *Driver) makeRoom(ctx context.Context, id string, described description) error {
	accelerator, err := d.choose(ctx)
	if err != nil {
		return err
	}
	return cgroup.Raise(cgroup.Root, d.Group(id), limits(accelerator, described))
}

// plug attaches a volume to the running QEMU. It hands over the open file, or the key, because QEMU
// may not open it.
func plug(ctx context.Context, monitor *qemu.Monitor, v driver.Volume, confirm func(context.Context) error) error {
	var file *os.File
	var err error
	disk := diskOf(v, opener{
		file: func(path string, flag int) string {
			file, err = os.OpenFile(path, flag, 0)
			return path
		},
		key: func(k storage.Key) string {
			file, err = k.File()
			return ""
		},
	})
	if err != nil {
		return err
	}
	defer file.Close()
	err = monitor.AddDiskIf(ctx, disk, file, confirm)
	switch refused := (*qemu.CommandError)(nil); {
	case errors.Is(err, qemu.ErrNoPort):
		return fmt.Errorf("%w: %w; stop the instance first", cluster.ErrConflict, err)
	case errors.As(err, &refused):
		return fmt.Errorf("%w: %w", cluster.ErrConflict, err)
	}
	return err
}

// Attached implements driver.Attacher. It asks QEMU.
func (d *Driver) Attached(ctx context.Context, id, volume string) (has bool, err error) {
	err = d.change(ctx, id, func(monitor *qemu.Monitor, described *description) (err error) {
		has, err = monitor.HasDisk(ctx, diskID(volume))
		has = has || described.boots(volume)
		return err
	})
	return has, driver.Classify(cluster.Wrap(err, "look for volume %s", volume))
}

// Detach implements driver.Attacher. The description keeps the disk until QEMU has released it. If
// the machine restarts in between, it has the disk again, and the controller repeats the order.
func (d *Driver) Detach(ctx context.Context, id, volume string) error {
	err := d.change(ctx, id, func(monitor *qemu.Monitor, described *description) error {
		if described.boots(volume) {
			return fmt.Errorf("%w: the instance boots from it", cluster.ErrInvalid)
		}
		at := described.place(volume)
		err := monitor.RemoveDisk(ctx, diskID(volume), d.Scaled(releaseWait))
		switch {
		case errors.Is(err, qemu.ErrHeld):
			return fmt.Errorf("%w: the guest does not release it; unmount it there and try again, or stop the instance first", cluster.ErrConflict)
		case errors.Is(err, qemu.ErrNoPort):
			if at < 0 {
				return nil
			}
			return fmt.Errorf("%w: an older version of ciao started this QEMU; stop the instance first", cluster.ErrConflict)
		case err != nil:
			return err
		case at >= 0:
			described.Volumes = slices.Delete(described.Volumes, at, at+1)
		}
		return nil
	})
	return driver.Classify(cluster.Wrap(err, "detach volume"))
}

// change changes a running machine and its description.
func (d *Driver) change(ctx context.Context, id string, apply func(*qemu.Monitor, *description) error) error {
	c := d.carrier(id)
	described, err := c.describe()
	running := false
	if err == nil {
		running, err = c.Running()
	}
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && !running:
		return fmt.Errorf("%w: instance %s is not running", cluster.ErrUnavailable, id)
	case err != nil:
		return err
	}
	monitor, err := c.monitor(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", cluster.ErrUnavailable, err)
	}
	defer monitor.Close()
	before := slices.Clone(described.Volumes)
	if err := apply(monitor, &described); err != nil || slices.Equal(before, described.Volumes) {
		return err
	}
	if err := statefile.WriteJSON(c.File(machineFile), described, true); err != nil {
		// QEMU has the change, but the description does not; the controller repeats the order
		return fmt.Errorf("%w: %w", cluster.ErrUnavailable, err)
	}
	return nil
}

// place is the index of a volume; negative if the machine does not have it.
func (d description) place(volume string) int {
	return slices.IndexFunc(d.Volumes, func(v driver.Volume) bool { return v.ID == volume })
}
