package worker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/data/task"
	"github.com/ciaocloud/ciao/cluster/storage"
	"github.com/ciaocloud/ciao/cluster/storage/disk"
	"github.com/ciaocloud/ciao/cluster/storage/trash"
)

// fetchDeletion returns a directory that has a part of a deletion in the layout of a volume. That
// is the part's own, in the trash, if a rename can put it in place. Otherwise it is the given empty
// one, with a copy. So the trash has all the data until the restore commits.
func (j job) fetchDeletion(ctx context.Context, deletion string, part cluster.Part, directory string) (string, error) {
	if part.ID == "" {
		part.ID = trash.VolumePart
	}
	from, elsewhere, err := j.Trash.Part(deletion, part.ID)
	if err != nil {
		return "", err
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
	case whole && !elsewhere:
		return from, nil
	case whole:
		return directory, j.copyPart(ctx, from, directory, part)
	case isRaw:
		return directory, j.flatten(ctx, raw, storage.File{}, directory)
	case isOverlay && hasBase:
		return directory, j.flatten(ctx, overlay, base, directory)
	case isOverlay:
		return "", fmt.Errorf("%w: the image below the deleted disk has left its node's cache, which is on another file system", cluster.ErrNotFound)
	}
	return "", fmt.Errorf("%w: the deleted data is missing in %s on its node", cluster.ErrNotFound, from)
}

// flatten writes a standalone disk into a directory.
func (j job) flatten(ctx context.Context, from, base storage.File, directory string) error {
	to := filepath.Join(directory, string(storage.RemainingDisk))
	var bytes int64
	for _, file := range []storage.File{from, base} {
		if info, err := os.Stat(file.Path); err == nil {
			bytes += info.Size()
		}
	}
	_ = j.makeRoom(ctx, directory, bytes) // the disk may need much less
	return disk.WhileRoom(ctx, directory, func(ctx context.Context) error { return disk.Convert(ctx, from, base, to) })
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
