package worker

import (
	"context"
	"errors"
	"syscall"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/data/precopy"
	"github.com/ciaocloud/ciao/cluster/data/restic"
	"github.com/ciaocloud/ciao/cluster/storage/disk"
	"github.com/ciaocloud/ciao/cluster/storage/usage"
)

// makeRoom frees space for a copy into a directory, or returns disk.ErrNoRoom. Staging copies go
// before deleted data, because they can be made again.
func (j job) makeRoom(ctx context.Context, directory string, bytes int64) error {
	if j.Trash.InTheWay(directory, bytes) {
		j.worker.sweepStaging(true)
	}
	j.Trash.MakeRoom(ctx, directory, bytes)
	return disk.CheckRoom(directory, bytes)
}

// copyOptions keep a copy into a directory from filling its disk, and report its progress. rest
// estimates the space that the whole copy still needs. It is called before deleted data would be
// erased, so that a copy that cannot fit does not empty the trash of all tenants.
func (j job) copyOptions(ctx context.Context, directory string, progress *cluster.CopyProgress, rest func() int64) precopy.Options {
	measured := false
	return precopy.Options{
		Room: func(bytes int64) error {
			switch {
			case bytes > 0 && !measured && j.Trash.InTheWay(directory, bytes): // reflinks write no bytes
				measured, bytes = true, max(bytes, rest())
			case disk.CheckRoom(directory, bytes) == nil:
				return nil
			}
			return j.makeRoom(ctx, directory, bytes)
		},
		Report: func(bytes int64) {
			progress.Done += bytes
			j.report(*progress)
		},
	}
}

// allocated estimates the space that a directory takes.
func allocated(directory string) int64 {
	tree, _ := usage.Measure(directory) // the copy reports errors
	return tree.Allocated
}

// noRoom replaces the errors of a full disk by one sentence.
func noRoom(err error) error {
	if errors.Is(err, disk.ErrNoRoom) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return disk.ErrNoRoom
	}
	return err
}

// diskIsFull reports whether an error says that the node has no room.
func diskIsFull(err error) bool {
	return errors.Is(err, cluster.ErrNoCapacity) && !errors.Is(err, restic.ErrFull)
}
