package ceph

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/child"
)

// This file maps images that no instance uses: new ones, and clones.

// briefly maps an image while use runs.
func (d *Driver) briefly(ctx context.Context, image string, readOnly bool, use func(m mapping, device string) error) error {
	m := d.mapping("temporary-" + rand.Text())
	if err := d.withDevice(ctx, m, image, readOnly, func(device string) error { return use(m, device) }); err != nil {
		return err
	}
	return abandonable(ctx, func() error { return m.remove(context.WithoutCancel(ctx)) })
}

// markFileSystem allows nodes to mount an image.
func (d *Driver) markFileSystem(ctx context.Context, blank image, mib int64) error {
	// A loop device writes zeros by punching holes, which QEMU before 8.0 turns into discards.
	// By default librbd ignores small discards, and the old data would reappear in files.
	_, err := d.rbd(ctx, "image-meta", "set", d.spec(blank.name), "conf_rbd_skip_partial_discard", "false")
	if err == nil {
		_, err = d.rbd(ctx, "image-meta", "set", d.spec(blank.name), fileSystemKey(mib), "yes")
	}
	return err
}

// newFileSystem returns a filler that formats its image, and lets create make the volume's
// directory. No other code formats an image.
func (d *Driver) newFileSystem(create func(ctx context.Context, files string) error) filler {
	return func(ctx context.Context, blank image) error {
		return d.briefly(ctx, blank.name, false, func(m mapping, device string) error {
			// If this node was presumed dead, the name may belong to another node's image by now.
			switch now, err := d.lookAt(ctx, blank.name); {
			case err != nil:
				return err
			case now.ID != blank.ID || now.whole():
				return errTakenOver
			}
			err := format(ctx, device)
			if err == nil {
				err = mountDevice(ctx, device, m.point(), false)
			}
			if err == nil {
				err = create(ctx, m.place().Directory)
			}
			if errors.Is(err, syscall.ENOSPC) {
				return fmt.Errorf("%w: the files do not fit into the volume, whose size is a hard limit in Ceph; give it a larger size", cluster.ErrTooLarge)
			} else if err != nil {
				return err
			}
			return m.sync(ctx)
		})
	}
}

// copyFileSystem copies only the written extents, because such an image is often large and almost
// empty. qemu-img would read all of it.
func (d *Driver) copyFileSystem(ctx context.Context, source, blank image) error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	exported := make(chan error, 1)
	go func() {
		defer w.Close()
		exported <- d.transfer(ctx, nil, w, "export-diff", d.spec(source.name), "-")
	}()
	err = d.transfer(ctx, r, io.Discard, "import-diff", "-", d.spec(blank.name))
	if err = cmp.Or(err, r.Close(), <-exported); err == nil && source.Size < blank.Size { // the copy has the source's size
		_, err = d.rbd(ctx, "resize", "--no-progress", "--size", fmt.Sprintf("%dM", blank.Size>>20), d.spec(blank.name))
	}
	return err
}

// replayJournal makes a new clone readable without writes, and returns its used space. The clone of
// a damaged file system stays as it is, because it may be the only copy left to repair.
func (d *Driver) replayJournal(ctx context.Context, clone string) (used int64, err error) {
	err = d.whileRoom(ctx, func(ctx context.Context) error {
		return d.briefly(ctx, clone, false, func(m mapping, device string) error {
			err := replay(ctx, device)
			if err == nil && mountDevice(ctx, device, m.point(), true) == nil {
				used, _ = measure(m.point())
			}
			if errors.Is(err, errDamaged) {
				return nil
			}
			return err
		})
	})
	return used, err
}

// ReadClone mounts the clone of a file system read-only, and calls read with the volume's directory
// in it.
func (d *Driver) ReadClone(ctx context.Context, clone string, read func(directory string) error) error {
	if _, err := d.lookClone(ctx, clone, cluster.ContentFiles); err != nil {
		return err
	}
	return d.briefly(ctx, clone, true, func(m mapping, device string) error {
		err := m.mountFiles(ctx, device, true)
		if err == nil {
			err = read(m.place().Directory)
		}
		// A clone that is deleted meanwhile reads as zeros, without errors.
		_, gone := d.lookAt(ctx, clone)
		return cmp.Or(gone, err)
	})
}

// mountFiles mounts an existing file system, which must have the volume's directory.
func (m mapping) mountFiles(ctx context.Context, device string, readOnly bool) error {
	err := mountDevice(ctx, device, m.point(), readOnly)
	if said := child.Stderr(err); strings.Contains(said, "bad superblock") || strings.Contains(said, "Structure needs cleaning") || strings.Contains(said, "Bad message") {
		return damaged("the kernel refuses to mount it")
	} else if err != nil {
		return err
	}
	switch info, err := os.Lstat(m.place().Directory); {
	case errors.Is(err, syscall.EIO):
		return fmt.Errorf("%w: %w", cluster.ErrUnavailable, err)
	case err != nil || !info.IsDir():
		return damaged("its directory `files` is missing")
	}
	return nil
}
