// Package disk copies, converts and streams VM disks that are stored in local files. A source must
// not be written to meanwhile. File names in a disk's header are never followed, because the QEMU
// that wrote the header runs a tenant's guest. Start reading at [Convert] and [Export].
package disk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/internal/child"
)

// Qcow2 describes a file in that format.
func Qcow2(path string) storage.File { return storage.File{Path: path, Format: cluster.FormatQcow2} }

// Size returns a disk's virtual size in bytes.
func Size(file storage.File) (int64, error) {
	if file.Format == cluster.FormatQcow2 {
		h, err := readHeader(file.Path)
		return int64(h.Size), err
	}
	info, err := os.Stat(file.Path)
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// IsOverlay reports whether a qcow2 file needs a backing file.
func IsOverlay(path string) (bool, error) {
	h, err := readHeader(path)
	return h.BackingOffset != 0, err
}

// Convert writes a disk to a standalone, sparse qcow2 file, which it replaces. backing is used only
// if the disk is an overlay.
func Convert(ctx context.Context, from, backing storage.File, to string) error {
	source, err := filename(from, backing)
	if err != nil {
		return err
	}
	target, err := replace(to)
	if err != nil {
		return err
	}
	defer target.Close()
	return run(ctx, nil, "convert", "-q", "-O", "qcow2", "--", source, to)
}

// Copy is Convert for a standalone disk. It uses a reflink if the file system supports that.
func Copy(ctx context.Context, from storage.File, to string) error {
	if _, err := filename(from, storage.File{}); err != nil {
		return err
	}
	if from.Format == cluster.FormatQcow2 && Clone(from.Path, to) == nil {
		return nil
	}
	return Convert(ctx, from, storage.File{}, to)
}

// Clone replaces a file with a reflink of another.
func Clone(from, to string) error { return cloneRange(from, to, 0) }

// CanClone reports whether Clone works for a qcow2 file and a target, which it overwrites.
func CanClone(from, to string) bool { return cloneRange(from, to, clusterSize) == nil }

// cloneRange clones the first bytes of a file; zero means all.
func cloneRange(from, to string, length uint64) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := replace(to)
	if err != nil {
		return err
	}
	err = unix.IoctlFileCloneRange(int(target.Fd()), &unix.FileCloneRange{Src_fd: int64(source.Fd()), Src_length: length})
	return errors.Join(os.NewSyscallError("reflink", err), target.Close())
}

// Grow enlarges a qcow2 file to a virtual size, unless it is as large already.
func Grow(ctx context.Context, path string, bytes int64) error {
	return GrowOverlay(ctx, path, storage.File{}, bytes)
}

// GrowOverlay is Grow for a disk that may have a backing file.
func GrowOverlay(ctx context.Context, path string, backing storage.File, bytes int64) error {
	size, err := Size(Qcow2(path))
	if err != nil || size >= bytes {
		return err
	}
	name, err := filename(Qcow2(path), backing)
	if err != nil {
		return err
	}
	return run(ctx, nil, "resize", "-q", "--", name, strconv.FormatInt(bytes, 10))
}

// replace creates a file with a new inode, because a QEMU may still be writing to the previous one.
func replace(path string) (*os.File, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
}

// filename returns a json: pseudo-filename that lists every file that qemu-img may open.
func filename(file, backing storage.File) (string, error) {
	top, err := node(file, backing)
	if err != nil {
		return "", err
	}
	text, err := json.Marshal(top)
	return "json:" + string(text), err
}

func node(file, backing storage.File) (map[string]any, error) {
	described := map[string]any{"driver": file.Format, "file": map[string]any{"driver": "file", "filename": file.Path}}
	if file.Format != cluster.FormatQcow2 {
		return described, nil
	}
	overlay, err := IsOverlay(file.Path)
	switch {
	case err != nil, !overlay:
		described["backing"] = nil
	case backing.Path == "":
		err = fmt.Errorf("%w: the disk %s is incomplete without its backing file", cluster.ErrInvalid, file.Path)
	default:
		described["backing"], err = node(backing, storage.File{})
	}
	return described, err
}

// run runs qemu-img, which ends with this process. read, if not nil, consumes its output.
func run(ctx context.Context, read func(io.Reader) error, args ...string) error {
	return Run(ctx, exec.CommandContext(ctx, "qemu-img", args...), read)
}

// Run is [child.Run] for a program that works on disks. A full file system is syscall.ENOSPC.
func Run(ctx context.Context, command *exec.Cmd, read func(io.Reader) error) error {
	err := child.Run(ctx, command, read)
	switch _, failed := errors.AsType[*child.Error](err); {
	case errors.Is(err, exec.ErrNotFound):
		return fmt.Errorf("%w: the node needs the program %s; install it (Debian: qemu-utils, coreutils)", cluster.ErrInvalid, command.Args[0])
	case !failed:
		return err
	case child.DiskFull(err):
		return syscall.ENOSPC
	}
	return fmt.Errorf("%s %s: %w", command.Args[0], command.Args[1], err)
}
