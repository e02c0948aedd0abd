package local

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/cluster/node/storage/xattr"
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

// unpack unpacks an archive below a directory. Nothing in the archive can lead outside. It leaves
// out everything but files, directories and links, because a device would be the node's.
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
	reader := tar.NewReader(file)
	for {
		header, err := reader.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("%w: cannot read the archive: %w", cluster.ErrInvalid, err)
		case ctx.Err() != nil:
			return context.Cause(ctx)
		}
		if err := unpackOne(root, header, reader); err != nil {
			return fmt.Errorf("unpack %q: %w", header.Name, err)
		}
	}
}

func unpackOne(root *os.Root, header *tar.Header, content io.Reader) error {
	name := strings.TrimPrefix(path.Clean("/"+header.Name), "/")
	if name == "" {
		return setMetadata(root, ".", header)
	}
	if err := root.MkdirAll(path.Dir(name), 0o755); err != nil {
		return err
	}
	var err error
	switch header.Typeflag {
	case tar.TypeDir:
		err = root.MkdirAll(name, 0o755)
	case tar.TypeReg, tar.TypeGNUSparse:
		if err = unpackFile(root, name, content); err == nil {
			err = root.Chtimes(name, time.Time{}, header.ModTime) // replicas must serve the same ETag
		}
	case tar.TypeSymlink:
		return errors.Join(root.Symlink(header.Linkname, name), root.Lchown(name, header.Uid, header.Gid))
	case tar.TypeLink:
		return root.Link(strings.TrimPrefix(path.Clean("/"+header.Linkname), "/"), name)
	default:
		return nil
	}
	if err != nil {
		return err
	}
	return setMetadata(root, name, header)
}

func setMetadata(root *os.Root, name string, header *tar.Header) error {
	file, err := root.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	mode := header.FileInfo().Mode() & (os.ModePerm | os.ModeSetuid | os.ModeSetgid | os.ModeSticky)
	return errors.Join(file.Chown(header.Uid, header.Gid), file.Chmod(mode), xattr.Set(file, xattr.OfMember(header)))
}

func unpackFile(root *os.Root, name string, content io.Reader) error {
	if err := root.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err // if a file comes twice, the later one counts
	}
	file, err := root.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Close())
}

// classify recognises a full disk.
func (d *Driver) classify(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w: the disk of %s is full; free some space there and try again", cluster.ErrNoCapacity, d.directory)
	}
	return err
}
