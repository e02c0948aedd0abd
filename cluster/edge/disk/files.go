package disk

import (
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
	"github.com/ciaocloud/ciao/internal/diskspace"
)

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
			available = min(available, min(disk.FreeInodes, 1<<40)*usage.InodeBytes)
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
	return s.used - before.used + max(0, s.inodes-before.inodes)*usage.InodeBytes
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
