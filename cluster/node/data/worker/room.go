package worker

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/precopy"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
)

// makeRoom frees space for a copy into a directory, or returns disk.ErrNoRoom. It removes staging
// copies before deleted data, because they can be recreated.
func (j job) makeRoom(ctx context.Context, directory string, bytes int64) error {
	if j.Trash.InTheWay(directory, bytes) {
		j.worker.sweepStaging(true)
	}
	if !j.keepTrash {
		j.Trash.MakeRoom(ctx, directory, bytes)
	}
	return disk.CheckRoom(directory, bytes)
}

// copyOptions keep a copy into a directory from filling its disk, and report its progress. rest
// estimates the space that the whole copy still needs. Deleted data is evicted only for that total,
// never for a single write.
func (j job) copyOptions(ctx context.Context, directory string, progress *cluster.CopyProgress, rest func() int64) precopy.Options {
	writes := false // reflinks write no bytes, so rest does not apply to them
	return precopy.Options{
		Room: func(bytes int64) error {
			writes = writes || bytes > 0
			if disk.CheckRoom(directory, bytes) == nil {
				return nil
			}
			if writes && j.Trash.InTheWay(directory, bytes) {
				bytes = max(bytes, rest())
			}
			return j.makeRoom(ctx, directory, bytes)
		},
		Report: func(bytes int64) {
			progress.Done += bytes
			j.report(*progress)
		},
	}
}

// stageWithRoom is stage with eviction. A restore's size is expensive to measure, so it first tries
// without evicting. If the disk fills up, it measures all parts, and evicts only if they then fit.
func (j job) stageWithRoom(ctx context.Context, request task.Restore, staging string) (record journal, err error) {
	j.keepTrash = true
	attempt := func() (err error) {
		if record, err = j.stage(ctx, request, staging); diskIsFull(err) {
			_ = j.discardRestore(ctx, request.ID) // restore repeats it, and logs the error
		}
		return err
	}
	err = j.Trash.WithRoom(ctx, func() (int64, error) { return j.measureRestore(ctx, request, record.Parts) }, func() error {
		err := attempt()
		if diskIsFull(err) && j.worker.sweepStaging(true).removed {
			return attempt()
		}
		return err
	})
	return record, err
}

// measureRestore estimates the peak disk space of a restore.
func (j job) measureRestore(ctx context.Context, request task.Restore, parts []stagedPart) (int64, error) {
	var local, temporary int64
	for _, part := range parts {
		var bytes int64
		var err error
		switch source := request.Source; {
		case source.Snapshot != "" && ceph.IsClone(part.ID):
			if !isInCeph(part.Part) {
				bytes = part.Bytes
			}
		case source.Snapshot != "":
			var directory string
			directory, _, err = j.findSnapshot(source.Snapshot)
			bytes = usage.Allocated(filepath.Join(directory, part.ID))
		case source.Deletion != "":
			bytes, err = j.measureDeletion(ctx, request, part.Part)
		case request.Repository != nil:
			bytes, err = j.measureBackup(ctx, *request.Repository, part.Part)
		}
		if err != nil {
			return 0, cluster.Wrap(err, "restore %s", describePart(part.Part))
		}
		bytes = min(max(bytes, 0), 1<<61-local) // a manifest may claim any size
		if isInCeph(part.Part) {
			temporary = max(temporary, bytes)
		} else {
			local += bytes
		}
	}
	return local + temporary, nil
}

// measureBackup estimates the disk space of a part of a backup. It fails if the repository is
// unreachable. A manifest has only a disk's virtual size, so the disk is read in full.
func (j job) measureBackup(ctx context.Context, from task.Repository, part cluster.Part) (bytes int64, err error) {
	repository, err := j.repository(from)
	if err != nil {
		return 0, err
	}
	if part.Content != cluster.ContentDisk {
		return part.DataBytes(), repository.Ping(ctx)
	}
	progress := func(done, total int64) {
		j.report(cluster.CopyProgress{Step: "measuring " + describePart(part), Done: done, Total: total})
	}
	err = repository.Read(ctx, part.ID, diskName, part.Bytes, progress, func(_ context.Context, r io.Reader) (err error) {
		bytes, err = disk.MeasureStream(r)
		return err
	})
	return bytes, err
}

// noRoom converts the errors of a full disk to disk.ErrNoRoom.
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

// makeRoomForDisks is makeRoom for all disks of a capture. The copy of an overlay also contains its
// base image, unless the guest has overwritten that, so the total is only an upper bound.
func (c *diskCapture) makeRoomForDisks(ctx context.Context, directory string) error {
	most := c.room
	if virtual, err := disk.Size(c.root.Place.File); err == nil && c.Trash.InTheWay(directory, c.room+virtual) {
		base, err := disk.Measure(ctx, c.root.Base, storage.File{})
		if err != nil {
			return err
		}
		most += base
		if overlay, err := os.Stat(c.root.Place.File.Path); err == nil && c.room < overlay.Size() { // even with reflinks it is converted
			most += overlay.Size() - c.room
		}
	}
	_ = c.makeRoom(ctx, directory, most) // the copy may need less
	return disk.CheckRoom(directory, c.room)
}
