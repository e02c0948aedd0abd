package space

import (
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/internal/diskspace"
)

const (
	mib = 1 << 20
	gib = 1 << 30
)

// disk is a file system at one time. One that cannot be read is zero, and never short of space.
type disk diskspace.Space

func diskAt(path string) disk {
	s, _ := diskspace.Of(path)
	return disk(s)
}

// room returns the free bytes, scaled down if the disk is running out of inodes faster.
func (d disk) room() int64 {
	if d.Inodes == 0 {
		return d.Free
	}
	return min(d.Free, int64(float64(d.Size)*float64(d.FreeInodes)/float64(d.Inodes)))
}

// filling reports whether tenants should be warned.
func (d disk) filling() bool { return d.room() < min(d.Size/4, 10*gib) }

// reserve is the room below which the node acts. It is well above usage.TrashReserve.
func (d disk) reserve() int64 { return min(d.Size/6, 4*gib) }

func (d disk) short() bool { return d.room() < d.reserve() }

// allowance is how much a tenant's outgrown data may grow while the disk is short of space.
func (d disk) allowance() int64 { return max(d.room(), d.reserve()/4) / 16 }

// step is the change in free space that triggers an early measurement of disk usage.
func (d disk) step() int64 { return max((d.room()-d.reserve())/2, d.reserve()/64) }

// Short reports whether the disk of a path is short of space.
func Short(path string) bool { return diskAt(path).short() }

// sharesBlocks reports whether copies on the file system of a path normally take no space.
func sharesBlocks(path string) bool {
	var s unix.Statfs_t
	return unix.Statfs(path, &s) == nil && (uint32(s.Type) == unix.XFS_SUPER_MAGIC || uint32(s.Type) == unix.BTRFS_SUPER_MAGIC)
}
