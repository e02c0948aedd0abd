package local

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/cluster/node/storage/xattr"
	"github.com/ciaocloud/ciao/internal/untar"
)

// fillDisk makes a disk with at least the given size. The upload has already checked that the image
// refers to no other files.
func (d *Driver) fillDisk(ctx context.Context, disk string, mib int64, origin storage.Origin) error {
	size := fmt.Sprintf("%dM", mib)
	switch {
	case origin.Volume != "":
		source, err := d.source(ctx, origin.Volume, cluster.ContentDisk)
		if err != nil {
			return err
		}
		if err := d.run(ctx, "cp", "-a", "--reflink=auto", "--sparse=always", "-T", "--", source, disk); err != nil {
			return err
		}
	case origin.Image != nil && origin.Image.Format != cluster.FormatQcow2 && origin.Image.Format != cluster.FormatRaw:
		return fmt.Errorf("%w: a disk cannot be copied from %s", cluster.ErrInvalid, origin.Image.Format)
	case origin.Image != nil:
		if err := d.run(ctx, "qemu-img", "convert", "-q", "-f", string(origin.Image.Format), "-O", "qcow2", "--", origin.Image.Path, disk); err != nil {
			return err
		}
	default:
		return d.run(ctx, "qemu-img", "create", "-q", "-f", "qcow2", "--", disk, size)
	}
	return d.run(ctx, "qemu-img", "resize", "-q", "-f", "qcow2", "--", disk, size)
}

// run runs a program that prints nothing unless it fails. The program ends with this process, even
// after a kill, and holds the directory's lock until then, because whoever opens the directory next
// removes unfinished volumes.
func (d *Driver) run(ctx context.Context, program string, args ...string) error {
	command := exec.CommandContext(ctx, program, args...)
	command.ExtraFiles = []*os.File{d.lock}
	command.WaitDelay = time.Second
	return disk.Run(ctx, command, nil)
}

// unpack extracts an archive below a directory, with its owners, modes and extended attributes.
// Files keep their times, because replicas must serve the same ETag.
func unpack(ctx context.Context, archive, directory string) error {
	file, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer file.Close()
	root, err := os.OpenRoot(directory)
	if err != nil {
		return err
	}
	defer root.Close()
	err = untar.Extract(root, tar.NewReader(file), untar.Options{
		FollowLinks: true,
		Metadata:    setMetadata,
		Edit: func(h *tar.Header) (bool, error) {
			if h.Name = "." + path.Clean("/"+h.Name); h.Typeflag == tar.TypeLink {
				h.Linkname = "." + path.Clean("/"+h.Linkname)
			}
			return true, context.Cause(ctx)
		},
	})
	if err == nil || ctx.Err() != nil || errors.As(err, new(*untar.Error)) {
		return err
	}
	return fmt.Errorf("%w: cannot read the archive: %w", cluster.ErrInvalid, err)
}

func setMetadata(root *os.Root, name string, header *tar.Header) error {
	if header.Typeflag == tar.TypeSymlink {
		return root.Lchown(name, header.Uid, header.Gid)
	}
	file, err := root.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	mode := header.FileInfo().Mode() & (os.ModePerm | os.ModeSetuid | os.ModeSetgid | os.ModeSticky)
	return errors.Join(file.Chown(header.Uid, header.Gid), file.Chmod(mode), xattr.Set(file, xattr.OfMember(header)))
}

// classify recognises a full disk.
func (d *Driver) classify(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w: the disk of %s is full; free some space there and try again", cluster.ErrNoCapacity, d.directory)
	}
	return err
}
