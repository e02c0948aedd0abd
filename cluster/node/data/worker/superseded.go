package worker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage/trash"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// setAside moves the copies that a restore would overwrite to the trash.
func (j job) setAside(ctx context.Context, request task.SetAside) (result task.Result, err error) {
	for _, id := range request.Instances {
		held, release, err := j.host.Hold(ctx, id, nil)
		if errors.Is(err, cluster.ErrNotFound) {
			continue
		} else if err != nil {
			return result, err
		}
		release()
		return task.Result{Refusal: fmt.Sprintf("waiting for the node to delete its earlier copy of instance %s", held[0].Name)}, nil
	}
	committed, err := j.hasCommitted(ctx, request.Restore)
	if err != nil || j.Trash == nil {
		return result, err
	}
	held, release, err := j.host.Hold(ctx, "", slices.Collect(maps.Keys(request.Deletions)))
	if err != nil {
		return result, err
	}
	defer release()
	// A restored store may not know that the volume was recovered onto this node.
	if at := slices.IndexFunc(held, func(h driver.Held) bool { return h.Running }); at >= 0 && !committed {
		return result, fmt.Errorf("%w: instance %s is running with the data, which may be newer than the copy; nothing was restored", cluster.ErrConflict, held[at].Name)
	}
	for volume, deletion := range request.Deletions {
		_, _, absent := j.Trash.Part(deletion, trash.VolumePart)
		kept := absent == nil
		if !kept && !committed {
			if kept, err = j.Trash.DiscardVolume(ctx, volume, deletion, trash.Retention{Period: request.Keep, Pinned: true}); err != nil {
				return result, task.Interrupted(err) // the launcher may have discarded it at the same time
			}
		}
		if kept {
			result.Kept = append(result.Kept, volume)
		}
	}
	return result, nil
}

// hasCommitted reports whether a restore has committed, or is committing. It forgets a completed
// restore whose data is gone, so that a retry fetches the data again. That happens if the node was
// declared lost before a controller received the result, and deleted the data when it returned.
func (j job) hasCommitted(ctx context.Context, id string) (bool, error) {
	staging, err := j.worker.areaOf(restoresArea, id)
	if err != nil {
		return false, err
	}
	if _, err := os.Lstat(filepath.Join(staging, journalFile)); !errors.Is(err, fs.ErrNotExist) {
		return true, err
	}
	done, _ := j.worker.areaOf(restoredArea, id) // the id is valid
	record, err := statefile.ReadJSON[journal](done)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if !slices.ContainsFunc(record.Parts, func(part stagedPart) bool { return j.lacks(ctx, record.Instance, part.Part) }) {
		return true, nil
	}
	return false, errors.Join(os.Remove(done), statefile.SyncDirectory(filepath.Dir(done)))
}

// lacks reports whether a restored part is certainly no longer on the node.
func (j job) lacks(ctx context.Context, instance string, part cluster.Part) bool {
	switch {
	case part.Storage == cluster.StorageCeph:
		return false
	case part.Role == cluster.PartVolume:
		_, err := j.Volumes.Find(ctx, part.Volume)
		return errors.Is(err, cluster.ErrNotFound)
	}
	if waiting, err := j.worker.Waiting(instance); err != nil || len(waiting) > 0 {
		return false
	}
	_, release, err := j.host.Hold(ctx, instance, nil)
	if err == nil {
		release()
	}
	return errors.Is(err, cluster.ErrNotFound)
}
