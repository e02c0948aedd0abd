package restic

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
)

const (
	maxDevices = 100
	maxPath    = 4000 // restic cannot open a longer one
)

// extent is what a directory tree holds.
type extent struct {
	bytes   int64 // of regular files, once for each name, as restic counts
	written int64 // the same without holes
	entries int64
	sockets int
	devices []string // the first few, relative to the tree
}

// measure walks a tree that may be changing. It follows no link, and its memory does not grow with
// the number of files.
func measure(directory string) (extent, error) {
	var e extent
	err := e.add(unix.AT_FDCWD, directory, "")
	return e, err
}

func (e *extent) add(parent int, name, prefix string) error {
	if len(prefix) > maxPath {
		return fmt.Errorf("%w: a path below %.60q is longer than %d bytes; move those files up", cluster.ErrTooLarge, prefix, maxPath)
	}
	fd, err := unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return &fs.PathError{Op: "open", Path: name, Err: err}
	}
	directory := os.NewFile(uintptr(fd), name)
	defer directory.Close()
	for {
		names, err := directory.Readdirnames(64)
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		for _, name := range names {
			if err := e.addEntry(fd, name, prefix); err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ENOTDIR) {
				return err
			}
		}
	}
}

func (e *extent) addEntry(parent int, name, prefix string) error {
	var stat unix.Stat_t
	if err := unix.Fstatat(parent, name, &stat, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	e.entries++
	switch stat.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		e.bytes += min(stat.Size, 1<<62-e.bytes) // sparse files could overflow the sum
		e.written += min(stat.Size, stat.Blocks*512)
	case unix.S_IFDIR:
		return e.add(parent, name, prefix+name+"/")
	case unix.S_IFSOCK:
		e.sockets++
	case unix.S_IFBLK, unix.S_IFCHR:
		if len(e.devices) <= maxDevices {
			e.devices = append(e.devices, prefix+name)
		}
	}
	return nil
}
