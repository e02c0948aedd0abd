package disk

import (
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/internal/diskspace"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// inodeBytes is the minimum size charged for a file, so that empty files cannot exhaust the inodes.
const inodeBytes = 4096

// space describes the disks of the engine, in bytes.
type space struct {
	size, available int64 // size of the smallest disk, and free space of the fullest
	used, inodes    int64 // totals of all disks
}

func spaceOf(directories []string) (s space) {
	seen := map[uint64]bool{}
	for _, directory := range directories {
		var file unix.Stat_t
		disk, err := diskspace.Of(directory)
		if err != nil || unix.Stat(directory, &file) != nil || seen[file.Dev] {
			continue
		}
		size, available := disk.Used+disk.Free, disk.Free // as df counts
		if disk.Inodes > 0 {
			available = min(available, min(disk.FreeInodes, 1<<40)*inodeBytes)
		}
		if len(seen) == 0 {
			s.size, s.available = size, available
		}
		seen[file.Dev] = true
		s = space{min(s.size, size), min(s.available, available), s.used + disk.Used, s.inodes + disk.Inodes - disk.FreeInodes}
	}
	return s
}

// consumedSince returns an upper bound on the growth of disk use since before.
func (s space) consumedSince(before space) int64 {
	return s.used - before.used + max(0, s.inodes-before.inodes)*inodeBytes
}

// maxDepth bounds the open directories of a walk. No path within PATH_MAX is deeper.
const maxDepth = 2048

// visitor is called for each file, with a descriptor of its parent directory.
type visitor func(directory int, name string, stat *unix.Stat_t)

// walk visits a tree that a guest may be changing, and follows no link. It reports whether the tree
// is within maxDepth.
func walk(root string, visit visitor) bool {
	var enter func(parent int, name string, depth int) bool
	enter = func(parent int, name string, depth int) bool {
		var stat unix.Stat_t
		if unix.Fstatat(parent, name, &stat, unix.AT_SYMLINK_NOFOLLOW) != nil {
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
		for complete := true; depth < maxDepth; {
			names, err := directory.Readdirnames(256)
			for _, name := range names {
				complete = enter(fd, name, depth+1) && complete
			}
			if err != nil {
				return complete
			}
		}
		return false
	}
	return enter(unix.AT_FDCWD, root, 0)
}

// sizeOf returns the disk use of some trees down to maxDepth, and whether any is deeper. A file's
// blocks are divided among its hard links.
func sizeOf(roots []string) (bytes int64, tooDeep bool) {
	add := func(_ int, _ string, stat *unix.Stat_t) {
		occupied := stat.Blocks * 512
		if stat.Mode&unix.S_IFMT != unix.S_IFDIR {
			occupied /= max(1, int64(stat.Nlink))
		}
		bytes += max(inodeBytes, occupied)
	}
	for _, root := range roots {
		tooDeep = !walk(root, add) || tooDeep
	}
	return bytes, tooDeep
}

// releasePreallocated frees the blocks of a file that were reserved and never written: fallocate(2)
// can take a whole disk between two polls. The content stays the same, because lseek(2) reports
// such blocks as holes. Nobody else may be writing to the file.
func releasePreallocated(directory int, name string, stat *unix.Stat_t) {
	if stat.Mode&unix.S_IFMT != unix.S_IFREG || stat.Blocks*512 < mib {
		return
	}
	fd, err := unix.Openat(directory, name, unix.O_WRONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	size, err := unix.Seek(fd, 0, unix.SEEK_END)
	if err != nil {
		return
	}
	// After a failure below, the blocks stay allocated, and keep counting.
	_ = unix.Ftruncate(fd, size) // frees those beyond the end
	for data := int64(0); data < size; {
		hole, err := unix.Seek(fd, data, unix.SEEK_HOLE)
		if err != nil || hole >= size {
			break
		}
		if data, err = unix.Seek(fd, hole, unix.SEEK_DATA); err == unix.ENXIO {
			data = size
		} else if err != nil {
			break
		}
		_ = unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, hole, data-hole)
	}
	_ = unix.UtimesNanoAt(directory, name, []unix.Timespec{stat.Atim, stat.Mtim}, unix.AT_SYMLINK_NOFOLLOW)
}

// containerGroup matches a container's control group in both of the engine's naming schemes.
var containerGroup = lazyregexp.New(`(?m)[/-]([0-9a-f]{64})(?:\.scope)?$`)

// processesByContainer returns directories of /proc, by the id of the container.
func processesByContainer() map[string][]string {
	found := map[string][]string{}
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, process := range processes {
		if _, err := os.Readlink(process + "/exe"); err != nil { // its main thread may have exited before the others
			threads, _ := os.ReadDir(process + "/task") // none if it has ended
			for _, thread := range threads {
				if thread.Name() != filepath.Base(process) {
					process = "/proc/" + thread.Name()
					break
				}
			}
		}
		groups, _ := os.ReadFile(process + "/cgroup") // the process may have ended
		if match := containerGroup.FindStringSubmatch(string(groups)); match != nil {
			found[match[1]] = append(found[match[1]], process)
		}
	}
	return found
}

// sizeOfDeleted returns the space of the deleted files that some processes keep open or mapped.
func sizeOfDeleted(processes []string) (bytes int64) {
	seen := map[[2]uint64]bool{}
	for _, process := range processes {
		open, _ := filepath.Glob(process + "/fd/*") // the patterns are valid
		mapped, _ := filepath.Glob(process + "/map_files/*")
		for _, link := range append(open, mapped...) {
			var file unix.Stat_t
			var disk unix.Statfs_t
			if target, _ := os.Readlink(link); !strings.HasSuffix(target, " (deleted)") || unix.Stat(link, &file) != nil {
				continue
			}
			// Files in memory count against the container's memory limit.
			if id := [2]uint64{file.Dev, file.Ino}; !seen[id] && unix.Statfs(link, &disk) == nil && disk.Type != unix.TMPFS_MAGIC {
				seen[id], bytes = true, bytes+file.Blocks*512
			}
		}
	}
	return bytes
}
