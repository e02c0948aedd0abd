package worker

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// waitingArea holds restored own data until its instance exists on the node:
//
//	INSTANCE/KEY.json   the part; KEY is a hash of its role and target
//	INSTANCE/KEY/       its data, in the layout of a volume
const waitingArea = "waiting"

// areaOf returns the directory of an id in an area. It creates only the area.
func (w *Worker) areaOf(area, id string) (string, error) {
	if !cluster.ValidID(id) {
		return "", fmt.Errorf("%w: %.64q is not an id", cluster.ErrInvalid, id)
	}
	directory, _ := w.config.Volumes.Area(area) // on a full disk, only writes to the area must fail
	return filepath.Join(directory, id), nil
}

// waitingFor returns the directory with an instance's waiting data. Every start checks it.
func (w *Worker) waitingFor(instance string) string {
	if !cluster.ValidID(instance) {
		instance = "none"
	}
	return filepath.Join(w.config.Volumes.AreaPath(waitingArea), instance)
}

func waitingPart(parent string, part cluster.Part) string {
	return filepath.Join(parent, fmt.Sprintf("%.12x", sha256.Sum256([]byte(string(part.Role)+" "+part.Target))))
}

// await moves a restored part of an instance into the waiting area.
func (w *Worker) await(instance string, part cluster.Part, directory string) error {
	parent, err := w.areaOf(waitingArea, instance)
	if err != nil {
		return err
	}
	target := waitingPart(parent, part)
	if err := errors.Join(os.MkdirAll(parent, 0o711), w.erase(target), statefile.WriteJSON(target+".json", part, true)); err != nil {
		return err
	}
	if err := os.Rename(directory, target); err != nil {
		return err
	}
	return errors.Join(statefile.SyncDirectory(parent), statefile.SyncDirectory(filepath.Dir(parent)))
}

// Waiting lists the restored data that an instance has yet to adopt.
func (w *Worker) Waiting(instance string) (all []driver.OwnData, err error) {
	parent := w.waitingFor(instance)
	entries, err := os.ReadDir(parent)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, entry := range entries {
		directory, isPart := strings.CutSuffix(filepath.Join(parent, entry.Name()), ".json")
		if !isPart {
			continue
		}
		part, err := statefile.ReadJSON[cluster.Part](directory + ".json")
		if err != nil {
			return nil, err
		}
		place := local.PlaceIn(directory, part.Content)
		switch _, err := os.Lstat(place.Directory + place.File.Path); {
		case err == nil:
			all = append(all, driver.OwnData{Role: part.Role, Target: part.Target, Place: place})
		case !errors.Is(err, fs.ErrNotExist): // otherwise a driver has moved it away
			return nil, err
		}
	}
	return all, nil
}

// Adopt installs the restored data that is waiting for an instance. The instance must exist and not
// be running.
func (w *Worker) Adopt(ctx context.Context, d driver.Driver, instance string) error {
	owner, able := d.(driver.Owner)
	if !able {
		return nil
	}
	all, err := w.Waiting(instance)
	if err != nil {
		return fmt.Errorf("look for restored data: %w", err)
	}
	for _, data := range all {
		if err := owner.Adopt(ctx, instance, data); err != nil {
			return fmt.Errorf("put its restored data in place: %w", err)
		}
	}
	return w.Forget(instance)
}

// Forget erases the restored data that waits for an instance.
func (w *Worker) Forget(instance string) error { return w.erase(w.waitingFor(instance)) }

// erase removes a directory from an area, atomically and durably.
func (w *Worker) erase(directory string) error {
	if _, err := os.Lstat(directory); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return w.config.Volumes.Discard(directory)
}

// unadopted returns the own data of an instance that was restored and has not been created on the
// node yet. It fails for an existing instance with waiting data, which may have adopted only some
// of its parts.
func (j job) unadopted(ctx context.Context, instance string) ([]driver.OwnData, error) {
	if waiting, err := j.worker.Waiting(instance); err != nil || len(waiting) == 0 {
		return nil, err
	}
	held, release, err := j.host.Hold(ctx, instance, nil)
	if err == nil {
		defer release()
	} else if !errors.Is(err, cluster.ErrNotFound) {
		return nil, err
	}
	waiting, err := j.worker.Waiting(instance) // the hold may have waited for its start
	if _, exists := ownerOf(ctx, held, instance); exists && len(waiting) > 0 {
		return nil, fmt.Errorf("%w: the instance has not started since its data was restored; start it first", cluster.ErrConflict)
	}
	return waiting, err
}

// captureUnadopted is capture for an instance that has not adopted its restored data. The instance
// may start meanwhile. The copy then fails, because a start moves the waiting data first.
func (j job) captureUnadopted(ctx context.Context, what task.Capture, to destination, waiting []driver.OwnData) ([]copied, task.Result, error) {
	var before []os.FileInfo
	for _, data := range waiting {
		info, err := os.Lstat(data.Place.Directory + data.Place.File.Path)
		if err != nil {
			return nil, task.Result{}, errAdopted
		}
		before = append(before, info)
	}
	what.Instance = ""
	copies, result, err := j.captureWith(ctx, what, to, waiting)
	for n, data := range waiting {
		if now, gone := os.Lstat(data.Place.Directory + data.Place.File.Path); gone != nil || !os.SameFile(now, before[n]) {
			return nil, task.Result{}, errAdopted
		}
	}
	return copies, result, err
}

var errAdopted = fmt.Errorf("%w: the instance was started or changed during the copy; try again", cluster.ErrConflict)
