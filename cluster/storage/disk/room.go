package disk

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// A copy leaves this much free, or a tenth of a smaller file system, because a guest halts when the
// file system of its disks is full.
const (
	reserve      = 512 << 20
	reserveShare = 10
	roomEvery    = 20 * time.Millisecond
)

// Room estimates the bytes that a copy of a file needs. It may overwrite the target.
func Room(from, to string) int64 {
	var info syscall.Stat_t
	if CanClone(from, to) || syscall.Stat(from, &info) != nil {
		return 0
	}
	return info.Blocks * sectorSize
}

// WhileRoom calls write, and cancels it before it fills the file system of a directory. The error
// is then cluster.ErrNoCapacity.
func WhileRoom(ctx context.Context, directory string, write func(context.Context) error) error {
	full := fmt.Errorf("%w: the node's disk has no room for the copy; delete snapshots or free some space there", cluster.ErrNoCapacity)
	if short(directory) {
		return full
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for tick := time.Tick(roomEvery); !short(directory); {
			select {
			case <-ctx.Done():
				return
			case <-tick:
			}
		}
		cancel(full)
	}()
	err := write(ctx)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return full
	}
	return err
}

func short(directory string) bool {
	var s syscall.Statfs_t
	return syscall.Statfs(directory, &s) == nil && int64(s.Bavail)*s.Bsize < min(reserve, int64(s.Blocks)*s.Bsize/reserveShare)
}
