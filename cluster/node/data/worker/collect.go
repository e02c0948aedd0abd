package worker

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// CacheArea is the area for restic's caches.
const CacheArea = "restic"

// maxRestored is how many completed restores a node remembers. An old restore is repeated only
// after the store itself was restored from a backup.
const maxRestored = 10_000

func (j job) collect(ctx context.Context, request task.Collect) (task.Result, error) {
	err := j.worker.forgetRestored()
	for _, id := range request.Restores {
		unlock, failure := j.worker.lock(ctx, id)
		if failure != nil {
			return task.Result{}, failure
		}
		err = errors.Join(err, j.discardRestore(ctx, id))
		unlock()
	}
	for _, id := range request.Instances {
		err = errors.Join(err, j.worker.Forget(id))
	}
	for _, id := range request.Staged {
		j.worker.expireStaged(id)
	}
	var stock task.Stock
	areas := map[string]*[]string{snapshotsArea: &stock.Snapshots, restoresArea: &stock.Restores, waitingArea: &stock.Instances, stagingArea: &stock.Staged}
	for area, list := range areas {
		_, ids, failure := j.worker.list(area)
		*list, err = ids, errors.Join(err, failure)
	}
	return task.Result{Stock: stock}, err
}

// RemoveLeftovers removes the unfinished copies of a killed launcher in the background, and closes
// done afterwards. Meanwhile the trash does not evict because of the space that they occupy.
func (w *Worker) RemoveLeftovers() (done <-chan struct{}) {
	end, freed, removed := w.config.Trash.Spare(), w.config.Trash.Freeing(), make(chan struct{})
	area, ids, err := w.list(restoresArea)
	go func() {
		defer close(removed)
		defer end()
		err = errors.Join(err, w.config.Volumes.RemoveLeftovers())
		freed() // not later: a retried restore may wait for this while it holds its lock
		for _, id := range ids {
			err = errors.Join(err, w.removeUncommitted(area, id))
		}
		if err != nil {
			w.config.Logger.Warn("cannot remove the leftovers of a killed launcher", "error", err)
		}
	}()
	return removed
}

// removeUncommitted removes the staged parts of a restore that has no journal, because its retry
// starts over. It leaves a restore with images in Ceph to its retry, or to a Collect task.
func (w *Worker) removeUncommitted(area, id string) error {
	unlock, err := w.lock(context.Background(), id)
	if err != nil {
		return err
	}
	defer unlock()
	for _, name := range []string{journalFile, cephFile} {
		if _, err := os.Lstat(filepath.Join(area, id, name)); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return w.erase(filepath.Join(area, id))
}

// list returns the directory of an area, and its entries that are ids.
func (w *Worker) list(area string) (directory string, ids []string, err error) {
	directory = w.config.Volumes.AreaPath(area)
	entries, err := os.ReadDir(directory)
	if errors.Is(err, fs.ErrNotExist) {
		return directory, nil, nil
	}
	for _, entry := range entries {
		if cluster.ValidID(entry.Name()) {
			ids = append(ids, entry.Name())
		}
	}
	return directory, ids, err
}

// HasSnapshots reports whether the node may have a snapshot, including one whose data is in Ceph.
func (w *Worker) HasSnapshots() bool {
	_, ids, err := w.list(snapshotsArea)
	return len(ids) > 0 || err != nil
}

// Snapshots lists the snapshots that have data in a directory of volumes.
func Snapshots(volumes string) (ids []string) {
	area := filepath.Join(volumes, "."+snapshotsArea)
	all, _ := local.IDs(area) // a missing one is empty
	for _, id := range all {
		if entries, err := os.ReadDir(filepath.Join(area, id)); err != nil || slices.ContainsFunc(entries, fs.DirEntry.IsDir) {
			ids = append(ids, id)
		}
	}
	return ids
}

// RemoveCopies removes the staging copies, caches, and unfinished restores and moves from a
// directory of volumes whose launcher has stopped permanently. Snapshots stay as long as the
// volumes do.
func RemoveCopies(volumes string) (err error) {
	for _, area := range []string{stagingArea, CacheArea, restoresArea, restoredArea, waitingArea, MovesArea} {
		err = errors.Join(err, os.RemoveAll(filepath.Join(volumes, "."+area)))
	}
	return err
}

// forgetRestored removes the oldest records of completed restores.
func (w *Worker) forgetRestored() error {
	area, ids, err := w.list(restoredArea)
	if len(ids) <= maxRestored {
		return err
	}
	written := map[string]time.Time{}
	for _, id := range ids {
		if info, err := os.Lstat(filepath.Join(area, id)); err == nil {
			written[id] = info.ModTime()
		}
	}
	sorting.Sort(ids, func(a, b string) int { return written[b].Compare(written[a]) })
	for _, id := range ids[maxRestored:] {
		err = errors.Join(err, os.Remove(filepath.Join(area, id)))
	}
	return err
}
