// Package usage measures directory trees that tenants control, and defines how much of a file
// system must stay free. Start reading at [Measure].
package usage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
)

// MaxDevices limits Tree.Devices, which has one extra entry if the list was truncated.
const MaxDevices = 100

const maxPath = 4000 // programs cannot open a longer one

// Reserve returns how many bytes of a file system a copy must leave free, because a guest halts
// when the file system that holds its disks is full.
func Reserve(size int64) int64 { return min(size/10, 512<<20) }

// TrashReserve returns how many bytes of a file system a node keeps free by erasing deleted data.
func TrashReserve(size int64) int64 { return min(size/10, 2<<30) }

// InodeReserve is like [Reserve], but for inodes.
func InodeReserve(inodes int64) int64 { return inodes / 200 }

// Allocated estimates the disk space of a directory tree. Unreadable files do not count.
func Allocated(directory string) int64 {
	tree, _ := Measure(directory)
	return tree.Allocated
}

// Tree holds the statistics of a directory tree.
type Tree struct {
	Bytes     int64 // of regular files, once for each name, as restic counts
	Written   int64 // the same without holes
	Allocated int64 // on disk; hard links share a file's blocks equally
	Entries   int64
	Sockets   int
	Devices   []string // the first few, relative to the tree

	visit Visit
}

// Visit is called for each entry of a tree. directory is the descriptor of the entry's parent, and
// prefix is the parent's path in the tree.
type Visit func(directory int, prefix, name string, stat *unix.Stat_t)

// Measure walks a tree that may be changing. It follows no link, and its memory does not grow with
// the number of files.
func Measure(directory string) (Tree, error) { return Inspect(directory, nil) }

// Inspect is like [Measure], but also passes each entry to visit.
func Inspect(directory string, visit Visit) (Tree, error) {
	t := Tree{visit: visit}
	err := t.add(unix.AT_FDCWD, directory, "")
	return t, err
}

func (t *Tree) add(parent int, name, prefix string) error {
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
			if err := t.addEntry(fd, name, prefix); err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ENOTDIR) {
				return err
			}
		}
	}
}

func (t *Tree) addEntry(parent int, name, prefix string) error {
	var stat unix.Stat_t
	if err := unix.Fstatat(parent, name, &stat, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	if t.Entries++; t.visit != nil {
		t.visit(parent, prefix, name, &stat)
	}
	if stat.Mode&unix.S_IFMT == unix.S_IFDIR {
		stat.Nlink = 1
	}
	t.Allocated += stat.Blocks * 512 / max(1, int64(stat.Nlink))
	switch stat.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		t.Bytes += min(stat.Size, 1<<62-t.Bytes) // sparse files could overflow the sum
		t.Written += min(stat.Size, stat.Blocks*512)
	case unix.S_IFDIR:
		return t.add(parent, name, prefix+name+"/")
	case unix.S_IFSOCK:
		t.Sockets++
	case unix.S_IFBLK, unix.S_IFCHR:
		if len(t.Devices) <= MaxDevices {
			t.Devices = append(t.Devices, prefix+name)
		}
	}
	return nil
}
