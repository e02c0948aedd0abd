package worker

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
)

// captureDisks is capture for a VM, or for a detached disk. It does not sync the copies.
func (j job) captureDisks(ctx context.Context, what task.Capture, held []driver.Held, to destination, own ...driver.OwnData) ([]copied, task.Result, error) {
	c := diskCapture{job: j, what: what}
	if len(held) > 1 {
		return nil, task.Result{}, fmt.Errorf("%w: the disks belong to both %s and %s; try again", cluster.ErrConflict, held[0].Name, held[1].Name)
	} else if len(held) == 1 {
		c.vm = held[0]
	}
	err := c.plan(ctx, to, own)
	if err == nil {
		err = c.run(ctx, to.id)
	}
	if err != nil {
		return nil, task.Result{}, err
	}
	for _, one := range c.copies {
		c.result.Parts = append(c.result.Parts, one.Part)
	}
	return c.copies, c.result, nil
}

// diskCapture is the state of one captureDisks call.
type diskCapture struct {
	job
	what task.Capture
	vm   driver.Held // zero if the disks are detached

	copies []copied
	files  []driver.DiskCopy // for the copies on the node
	room   int64             // bytes that those copies need
	root   driver.OwnData    // the root disk, if it is an overlay
	inCeph []string          // ids of the other volumes
	result task.Result
}

// plan lists the parts, with their sources and targets.
func (c *diskCapture) plan(ctx context.Context, to destination, own []driver.OwnData) (err error) {
	if owner, ok := c.vm.Driver.(driver.Owner); ok && c.what.Instance != "" {
		if own, err = owner.OwnData(ctx, c.vm.ID); err != nil {
			return err
		}
	}
	for _, data := range own {
		if err := c.addFile(cluster.Part{Role: data.Role, Content: cluster.ContentDisk}, data.Place.File, to); err != nil {
			return err
		}
		if data.Base.Path != "" {
			c.root = data
		}
	}
	for _, part := range c.what.Volumes {
		if part.Storage == cluster.StorageCeph {
			c.copies, c.inCeph = append(c.copies, copied{Part: part}), append(c.inCeph, part.Volume)
			continue
		}
		place, err := c.Volumes.Find(ctx, part.Volume)
		if err == nil {
			err = c.addFile(part, place.File, to)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *diskCapture) addFile(part cluster.Part, from storage.File, to destination) (err error) {
	if part.Bytes, err = disk.Size(from); err != nil {
		return err
	}
	part.SizeMiB = max(part.SizeMiB, (part.Bytes+1<<20-1)>>20)
	directory, err := to.directory(part)
	if err != nil {
		return err
	}
	place := local.PlaceIn(directory, cluster.ContentDisk)
	c.room += disk.Room(from.Path, place.File.Path)
	c.copies = append(c.copies, copied{part, place})
	c.files = append(c.files, driver.DiskCopy{Role: part.Role, Volume: part.Volume, From: from, To: place.File.Path})
	return nil
}

// run makes the copies. id owns the clones in Ceph.
func (c *diskCapture) run(ctx context.Context, id string) error {
	if len(c.inCeph) == 0 {
		return c.copyFiles(ctx, func(context.Context) error { return nil })
	}
	remote, err := c.ceph()
	if err != nil {
		return err
	}
	clones, err := remote.Clone(ctx, id, c.inCeph, func(instant func(context.Context) error) error { return c.copyFiles(ctx, instant) })
	for i, clone := range clones {
		one := &c.copies[slices.IndexFunc(c.copies, func(one copied) bool { return one.Volume == c.inCeph[i] })]
		one.ID, one.Bytes, one.place = clone.Place.RBD.Image, clone.Bytes, clone.Place
	}
	return err
}

// copyFiles makes the copies on the node, and calls instant at the point in time that they capture.
func (c *diskCapture) copyFiles(ctx context.Context, instant func(context.Context) error) error {
	options := c.what.Options[c.vm.ID]
	copies := driver.DiskCopies{
		Disks:      c.files,
		MaxPause:   time.Duration(options.MaxPause),
		GuestAgent: options.GuestAgent,
		Report:     c.report,
		Paused: func(ctx context.Context) error {
			c.result.Taken = time.Now()
			return instant(ctx)
		},
	}
	if c.vm.Guard != nil {
		copies.Pausing = c.vm.Guard.SuspendChecks
	}
	write := func(ctx context.Context) (err error) {
		// A stopped VM's volumes are copied without its driver, which may have failed to create the
		// VM.
		if copier, ok := c.vm.Driver.(driver.DiskCopier); ok && (c.vm.Running || c.what.Instance != "") {
			c.result.Pause, err = copier.CopyDisks(ctx, c.vm.ID, copies)
			return err
		}
		err = copies.Paused(ctx)
		for _, file := range c.files {
			if err == nil {
				c.report(cluster.CopyProgress{Step: "copying the disk"})
				err = disk.Copy(ctx, file.From, file.To)
			}
		}
		return err
	}
	if len(c.files) == 0 {
		return write(ctx)
	}
	directory := filepath.Dir(c.files[0].To)
	if err := c.makeRoomForDisks(ctx, directory); err != nil {
		return err
	}
	return disk.WhileRoom(ctx, directory, write)
}

func (j job) ceph() (*ceph.Driver, error) {
	if remote, ok := j.Ceph.(*ceph.Driver); ok {
		return remote, nil
	}
	return nil, fmt.Errorf("%w: this node does not use Ceph; add storage.ceph to its cluster file", cluster.ErrConflict)
}

// dropClones deletes the images in Ceph that capture, stageCeph and commitCeph made for a
// snapshot, a backup or a restore. It does nothing on a node without Ceph.
func (j job) dropClones(ctx context.Context, id string) error {
	if remote, ok := j.Ceph.(*ceph.Driver); ok {
		return remote.Drop(ctx, id)
	}
	return nil
}

// stageCeph prepares the next content of part.Volume in Ceph from a file, a directory or a clone.
// Call dropClones for the restore afterwards.
func (j job) stageCeph(ctx context.Context, restore string, part cluster.Part, from storage.Place) error {
	remote, err := j.ceph()
	if err != nil {
		return err
	}
	volume := storage.Volume{ID: part.Volume, Content: part.Content, SizeMiB: part.SizeMiB}
	return remote.Stage(ctx, restore, volume, from)
}

// commitCeph replaces or creates part.Volume with the image that stageCeph has prepared.
func (j job) commitCeph(ctx context.Context, restore string, part cluster.Part) error {
	remote, err := j.ceph()
	if err != nil {
		return err
	}
	return remote.Commit(ctx, restore, part.Volume)
}

// exportDisk writes the whole virtual size of a copy in raw format.
func (j job) exportDisk(ctx context.Context, from storage.Place, w io.Writer) error {
	if from.RBD == (storage.RBD{}) {
		return disk.Export(ctx, from.File, w)
	}
	remote, err := j.ceph()
	if err != nil {
		return err
	}
	return remote.Export(ctx, from.RBD.Image, w)
}

// importDisk creates a sparse qcow2 file from exactly size raw bytes. It does not sync the file.
func (j job) importDisk(ctx context.Context, r io.Reader, size int64, to storage.File) error {
	return disk.WhileRoom(ctx, filepath.Dir(to.Path), func(ctx context.Context) error { return disk.Import(ctx, r, size, to.Path) })
}
