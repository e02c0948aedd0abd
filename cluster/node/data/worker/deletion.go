package worker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/cluster/node/storage/trash"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
)

// deletedPart is the location of a part of a deletion. It is either a directory with the layout of
// a volume, or a disk that must be converted.
type deletedPart struct {
	directory  string
	mustCopy   bool // it stays in the trash, or is on a different file system from the volumes
	disk, base storage.File
}

func (j job) findDeleted(request task.Restore, part cluster.Part) (deletedPart, error) {
	if part.ID == "" {
		part.ID = trash.VolumePart
	}
	from, elsewhere, err := j.Trash.Part(request.Source.Deletion, part.ID)
	if err != nil {
		return deletedPart{}, err
	}
	file := func(kind storage.RemainingKind, format cluster.ImageFormat) (storage.File, bool) {
		path := filepath.Join(from, string(kind))
		_, err := os.Stat(path)
		return storage.File{Path: path, Format: format}, !errors.Is(err, os.ErrNotExist)
	}
	_, isDirectory := file(storage.RemainingDirectory, "")
	_, isDisk := file(storage.RemainingDisk, "")
	raw, isRaw := file(storage.RemainingRaw, cluster.FormatRaw)
	overlay, isOverlay := file(storage.RemainingOverlay, cluster.FormatQcow2)
	base, hasBase := file(storage.RemainingQcow2Base, cluster.FormatQcow2)
	if !hasBase {
		base, hasBase = file(storage.RemainingRawBase, cluster.FormatRaw)
	}
	whole := part.Content == cluster.ContentFiles && isDirectory || part.Content == cluster.ContentDisk && isDisk
	switch {
	case whole:
		return deletedPart{directory: from, mustCopy: elsewhere || request.KeepDeletion}, nil
	case isRaw:
		return deletedPart{disk: raw}, nil
	case isOverlay && hasBase:
		return deletedPart{disk: overlay, base: base}, nil
	case isOverlay:
		return deletedPart{}, fmt.Errorf("%w: the deleted disk's base image is no longer in its node's image cache", cluster.ErrNotFound)
	}
	return deletedPart{}, fmt.Errorf("%w: the deleted data is missing from %s on its node", cluster.ErrNotFound, from)
}

// fetchDeletion returns a directory that holds a part of a deletion, in the layout of a volume. If
// the part can be renamed into place, that is its directory in the trash. Otherwise the part is
// copied to the given empty directory. Either way the trash keeps the data until the commit.
func (j job) fetchDeletion(ctx context.Context, request task.Restore, part cluster.Part, directory string) (string, error) {
	from, err := j.findDeleted(request, part)
	switch {
	case err != nil:
		return "", err
	case from.mustCopy:
		return directory, j.copyPart(ctx, from.directory, directory, part)
	case from.directory != "":
		return from.directory, nil
	}
	to := filepath.Join(directory, string(storage.RemainingDisk))
	return directory, disk.WhileRoom(ctx, directory, func(ctx context.Context) error { return disk.Convert(ctx, from.disk, from.base, to) })
}

// measureDeletion estimates the disk space that fetchDeletion needs.
func (j job) measureDeletion(ctx context.Context, request task.Restore, part cluster.Part) (int64, error) {
	from, err := j.findDeleted(request, part)
	switch {
	case err != nil:
		return 0, err
	case from.mustCopy:
		return usage.Allocated(from.directory), nil
	case from.directory != "":
		return 0, nil
	}
	return disk.Measure(ctx, from.disk, from.base)
}

func (j job) purge(ctx context.Context, request task.Purge) error {
	if len(request.Ceph) > 0 && j.Ceph == nil {
		return fmt.Errorf("%w: Ceph is not configured on this node", cluster.ErrUnavailable)
	}
	for _, id := range request.Ceph {
		if err := j.Ceph.Delete(ctx, id); err != nil {
			return err
		}
	}
	if len(request.Local) == 0 || j.Trash == nil {
		return nil
	}
	return j.Trash.Purge(request.Local...)
}
