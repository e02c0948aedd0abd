package usage

import (
	"context"
	"os"

	"golang.org/x/sys/unix"
)

// InodeBytes is the minimum size charged for a file, so that empty files cannot exhaust the inodes.
const InodeBytes = 4096

// MaxDepth bounds the open directories of a walk. No path within PATH_MAX is deeper.
const MaxDepth = 2048

// Walk visits a tree that a tenant may be changing, and follows no link. It reports whether the
// tree is within MaxDepth. Unlike [Inspect], it skips what it cannot read. It ends early with ctx.
func Walk(ctx context.Context, root string, visit func(directory int, name string, stat *unix.Stat_t)) bool {
	return walk(ctx, root, func(*unix.Stat_t) bool { return false }, visit)
}

// walk is like Walk, but leaves out the entries below root that skip selects.
func walk(ctx context.Context, root string, skip func(*unix.Stat_t) bool, visit func(directory int, name string, stat *unix.Stat_t)) bool {
	var enter func(parent int, name string, depth int) bool
	enter = func(parent int, name string, depth int) bool {
		var stat unix.Stat_t
		if ctx.Err() != nil || unix.Fstatat(parent, name, &stat, unix.AT_SYMLINK_NOFOLLOW) != nil || depth > 0 && skip(&stat) {
			return true
		}
		visit(parent, name, &stat)
		fd := -1
		if stat.Mode&unix.S_IFMT == unix.S_IFDIR {
			fd, _ = unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0) // -1 if it is gone
		}
		if fd < 0 {
			return true
		}
		directory := os.NewFile(uintptr(fd), name)
		defer directory.Close()
		for complete := true; depth < MaxDepth; {
			names, err := directory.Readdirnames(256)
			for _, name := range names {
				complete = enter(fd, name, depth+1) && complete
			}
			if err != nil || ctx.Err() != nil {
				return complete
			}
		}
		return false
	}
	return enter(unix.AT_FDCWD, root, 0)
}

// Occupied returns the disk space that is charged for some files or trees, and whether any is
// deeper than MaxDepth. Hard links share their inode's space equally, so each inode counts once.
func Occupied(ctx context.Context, roots ...string) (bytes int64, tooDeep bool) {
	var sum float64
	add := func(_ int, _ string, stat *unix.Stat_t) { sum += charge(stat) }
	for _, root := range roots {
		tooDeep = !Walk(ctx, root, add) || tooDeep
	}
	return int64(sum), tooDeep
}

// OccupiedExcept is like [Occupied] for a directory, or a link to one. It leaves out other file
// systems, and the listed directories if they are inside it.
func OccupiedExcept(ctx context.Context, directory string, except []string) int64 {
	device, inodes := Device(directory), map[uint64]bool{}
	for _, path := range except {
		var stat unix.Stat_t
		if unix.Stat(path, &stat) == nil && uint64(stat.Dev) == device {
			inodes[stat.Ino] = true
		}
	}
	var sum float64
	skip := func(stat *unix.Stat_t) bool { return uint64(stat.Dev) != device || inodes[stat.Ino] }
	walk(ctx, directory+"/.", skip, func(_ int, _ string, stat *unix.Stat_t) { sum += charge(stat) })
	return int64(sum)
}

func charge(stat *unix.Stat_t) float64 {
	share := float64(max(InodeBytes, stat.Blocks*512))
	if stat.Mode&unix.S_IFMT != unix.S_IFDIR {
		share /= float64(max(1, stat.Nlink))
	}
	return share
}

// Device returns the device of a path, or zero if the path does not exist.
func Device(path string) uint64 {
	var stat unix.Stat_t
	_ = unix.Stat(path, &stat)
	return uint64(stat.Dev)
}
