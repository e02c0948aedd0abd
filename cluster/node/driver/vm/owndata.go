package vm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/internal/statefile"
)

var _ driver.Owner = (*Driver)(nil)

// OwnData implements driver.Owner.
func (d *Driver) OwnData(_ context.Context, id string) (own []driver.OwnData, err error) {
	c := d.carrier(id)
	described, err := c.describe()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if described.Base != "" {
		root := driver.OwnData{Role: cluster.PartRootDisk, Place: storage.Place{File: disk.Qcow2(c.File(diskFile))}}
		if !c.standalone() {
			root.Base = storage.File{Path: c.File(baseFile), Format: cluster.ImageFormat(described.Base)}
		}
		own = append(own, root)
	}
	if described.Firmware == cluster.UEFI {
		own = append(own, driver.OwnData{Role: cluster.PartVariables, Place: storage.Place{File: storage.File{Path: c.File(varsFile), Format: cluster.FormatRaw}}})
	}
	return own, driver.Classify(err)
}

// Adopt implements driver.Owner.
func (d *Driver) Adopt(ctx context.Context, id string, data driver.OwnData) error {
	return driver.Classify(cluster.Wrap(d.adopt(ctx, d.carrier(id), data), "restore the data of the virtual machine"))
}

func (d *Driver) adopt(ctx context.Context, c carrier, data driver.OwnData) error {
	described, running, err := c.inspect()
	switch {
	case err != nil:
		return err
	case running:
		return fmt.Errorf("%w: it is running", cluster.ErrConflict)
	case data.Role == cluster.PartRootDisk && described.Base != "":
		return c.adoptDisk(ctx, data.Place.File.Path)
	case data.Role == cluster.PartVariables:
		return d.adoptVariables(ctx, c, data.Place.File)
	}
	return fmt.Errorf("%w: it cannot use a part of the kind %s", cluster.ErrInvalid, data.Role)
}

// inspect reads the description of a machine that must exist.
func (c carrier) inspect() (described description, running bool, err error) {
	described, err = c.describe()
	if errors.Is(err, fs.ErrNotExist) {
		return described, false, fmt.Errorf("%w: this node does not have instance %s", cluster.ErrNotFound, c.ID)
	} else if err == nil {
		running, err = c.Running()
	}
	return described, running, err
}

// adoptDisk replaces the root disk atomically. It first grows the new disk to the old one's size.
func (c carrier) adoptDisk(ctx context.Context, path string) error {
	overlay, err := disk.IsOverlay(path)
	if err != nil {
		return err
	} else if overlay {
		return fmt.Errorf("%w: the new root disk has a backing file", cluster.ErrInvalid)
	}
	size, _ := disk.Size(disk.Qcow2(c.File(diskFile))) // a damaged disk can be replaced, too
	if err := disk.Grow(ctx, path, size); err != nil {
		return err
	}
	err = c.moveIn(path)
	if errors.Is(err, syscall.EXDEV) {
		next := c.File(diskFile + ".new")
		defer os.Remove(next)
		err = disk.WhileRoom(ctx, c.Directory, func(ctx context.Context) error { return disk.Copy(ctx, disk.Qcow2(path), next) })
		if err == nil {
			err = c.moveIn(next)
		}
	}
	if err != nil {
		return err
	}
	// An older release would attach the image as a backing file, and the guest would read the
	// image's data in unallocated clusters. Without the image, that release fails to start the VM.
	return os.RemoveAll(c.File(baseFile))
}

func (c carrier) moveIn(path string) error {
	if err := syncFile(path); err != nil {
		return err
	}
	if err := os.Rename(path, c.File(diskFile)); err != nil {
		return err
	}
	return statefile.SyncDirectory(c.Directory)
}

func syncFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

// adoptVariables skips UEFI variables from a different firmware build, because the VM could not
// boot with them.
func (d *Driver) adoptVariables(ctx context.Context, c carrier, from storage.File) error {
	size, err := disk.Size(from)
	if err != nil {
		return err
	}
	present, err := os.Stat(c.File(varsFile))
	if errors.Is(err, fs.ErrNotExist) || err == nil && present.Size() != size {
		d.Logger.Warn("the UEFI variables are not restored, because they belong to a different firmware build", "instance", c.ID)
		return nil
	} else if err != nil {
		return err
	}
	var variables bytes.Buffer
	if err := disk.Export(ctx, from, &variables); err != nil {
		return err
	}
	return statefile.Write(c.File(varsFile), variables.Bytes(), true)
}

// standalone reports whether the root disk was adopted, and so is not an overlay on the image.
func (c carrier) standalone() bool {
	overlay, err := disk.IsOverlay(c.File(diskFile))
	return err == nil && !overlay
}
