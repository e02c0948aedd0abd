package worker

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// MovesArea is the area of package move, which shares the node's disk and data with the worker.
const MovesArea = "moves"

// MakeRoom frees space for a copy into a directory, or returns disk.ErrNoRoom.
func (w *Worker) MakeRoom(ctx context.Context, directory string, bytes int64) error {
	return job{Config: w.config, worker: w}.makeRoom(ctx, directory, bytes)
}

// SnapshotDirectory returns the directory of a snapshot, which may not exist.
func (w *Worker) SnapshotDirectory(id string) (string, error) { return w.areaOf(snapshotsArea, id) }

// KeepSnapshot renames a copy of a snapshot's directory into place. It replaces an earlier copy.
func (w *Worker) KeepSnapshot(id, directory string) error {
	return w.replace(snapshotsArea, id, directory)
}

// EraseSnapshot erases a snapshot's directory, and leaves its clones in Ceph.
func (w *Worker) EraseSnapshot(id string) error {
	directory, err := w.SnapshotDirectory(id)
	if err != nil {
		return err
	}
	return w.erase(directory)
}

// StageWaiting writes the description of a part of an instance's own data into parent, which the
// caller later passes to [Worker.AwaitAll]. It returns the part's directory, which the caller
// creates in the layout of a volume.
func StageWaiting(parent string, part cluster.Part) (directory string, err error) {
	directory = waitingPart(parent, part)
	return directory, statefile.WriteJSON(directory+".json", part, true)
}

// AwaitAll renames a directory of staged parts into the waiting area. It replaces all data that was
// waiting for the instance.
func (w *Worker) AwaitAll(instance, directory string) error {
	return w.replace(waitingArea, instance, directory)
}

// Awaited lists the instances for which data is waiting.
func (w *Worker) Awaited() []string {
	_, ids, _ := w.list(waitingArea) // the next inventory tries again
	return ids
}

// WaitingDirectory returns the place to which AwaitAll renames a directory.
func (w *Worker) WaitingDirectory(instance string) string { return w.waitingFor(instance) }

func (w *Worker) replace(area, id, directory string) error {
	target, err := w.areaOf(area, id)
	if err == nil {
		err = w.erase(target)
	}
	if err == nil {
		err = os.Rename(directory, target)
	}
	if err != nil {
		return err
	}
	parent := filepath.Dir(target)
	return errors.Join(statefile.SyncDirectory(parent), statefile.SyncDirectory(filepath.Dir(parent)))
}
