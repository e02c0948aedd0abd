//go:build unix

// Package diskspace reports the size and the free space of file systems.
package diskspace

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// Space describes a file system. Sizes are in bytes.
type Space struct {
	Path string // at which it was measured
	Size int64
	Used int64
	Free int64 // excludes the blocks that are reserved for root

	Inodes, FreeInodes int64 // zero if the file system has no limit
}

// Of describes the file system that contains a path. After an error, all values are zero.
func Of(path string) (Space, error) {
	return read(path, func(s *syscall.Statfs_t) error { return syscall.Statfs(path, s) })
}

// OfFile is like [Of] for an open file, which may have been deleted.
func OfFile(file *os.File) (Space, error) {
	return read(file.Name(), func(s *syscall.Statfs_t) error { return syscall.Fstatfs(int(file.Fd()), s) })
}

// Nearest is like [Of] for a path that may not exist yet: it uses the nearest parent that does.
func Nearest(path string) (Space, error) {
	space, err := Of(path)
	if parent := filepath.Dir(path); err != nil && parent != path {
		return Nearest(parent)
	}
	return space, err
}

func read(name string, statfs func(*syscall.Statfs_t) error) (Space, error) {
	var s syscall.Statfs_t
	if err := statfs(&s); err != nil {
		return Space{}, fmt.Errorf("read the free space of %s: %w", name, err)
	}
	signed := func(n uint64) int64 { return int64(min(n, 1<<62)) } // network file systems may claim any size
	unit := uint64(s.Bsize)
	return Space{name, signed(s.Blocks * unit), signed((s.Blocks - s.Bfree) * unit), signed(s.Bavail * unit), signed(s.Files), signed(s.Ffree)}, nil
}
