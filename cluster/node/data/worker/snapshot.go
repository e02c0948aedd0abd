package worker

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/precopy"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// snapshotsArea holds the snapshots. Each is created and deleted by an atomic rename:
//
//	ID/snapshot.json   a keptSnapshot
//	ID/PART/           a part that is not in Ceph, by its ID, in the layout of a volume
const (
	snapshotsArea = "snapshots"
	snapshotFile  = "snapshot.json"
)

// keptSnapshot describes a snapshot on its node.
type keptSnapshot struct {
	Tenant string      `json:"tenant"`
	Result task.Result `json:"result"`
}

// partName identifies a part among those of one capture.
func partName(part cluster.Part) string {
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(string(part.Role)+" "+part.Volume+" "+part.Target)))
}

func isInCeph(part cluster.Part) bool { return part.Storage == cluster.StorageCeph }

// findSnapshot returns a snapshot's directory and result, or fs.ErrNotExist.
func (j job) findSnapshot(id string) (directory string, result task.Result, err error) {
	if directory, err = j.worker.areaOf(snapshotsArea, id); err != nil {
		return "", result, err
	}
	kept, err := statefile.ReadJSON[keptSnapshot](filepath.Join(directory, snapshotFile))
	if err == nil && kept.Tenant != j.tenant {
		return "", result, fmt.Errorf("%w: snapshot %s belongs to another tenant", cluster.ErrPermission, id)
	}
	return directory, kept.Result, err
}

func (j job) snapshot(ctx context.Context, request task.Snapshot) (task.Result, error) {
	directory, result, err := j.findSnapshot(request.ID)
	if !errors.Is(err, fs.ErrNotExist) {
		return result, err
	}
	if slices.ContainsFunc(request.Capture.Volumes, isInCeph) {
		if err := j.dropClones(ctx, request.ID); err != nil { // of an interrupted attempt
			return task.Result{}, err
		}
	}
	staged, err := j.Volumes.Stage()
	if err != nil {
		return task.Result{}, err
	}
	if result, err = j.fillSnapshot(ctx, request, staged); err == nil {
		err = os.Rename(staged, directory)
	}
	if err != nil {
		// Remaining clones are removed when the controller deletes the failed snapshot.
		if left := os.RemoveAll(staged); left != nil {
			j.Logger.Warn("cannot remove an unfinished snapshot", "snapshot", request.ID, "error", left)
		}
		return task.Result{}, noRoom(err)
	}
	return result, statefile.SyncDirectory(filepath.Dir(directory))
}

// fillSnapshot writes and syncs a complete snapshot.
func (j job) fillSnapshot(ctx context.Context, request task.Snapshot, staged string) (task.Result, error) {
	copies, result, err := j.capture(ctx, request.Capture, destination{id: request.ID, directory: func(part cluster.Part) (string, error) {
		mode := os.FileMode(0o700) // the files may be set-uid programs
		if part.Content == cluster.ContentDisk {
			mode = 0o711 // for QEMU
		}
		directory := filepath.Join(staged, partName(part))
		return directory, os.MkdirAll(directory, mode)
	}})
	if err != nil {
		return task.Result{}, err
	}
	result.Parts = nil
	for _, one := range copies {
		if !isInCeph(one.Part) {
			one.ID = partName(one.Part)
		}
		if one.place.Directory != "" {
			err = errors.Join(err, precopy.Forget(one.place.Directory))
		}
		result.Parts = append(result.Parts, one.Part)
	}
	if err == nil {
		err = statefile.WriteJSON(filepath.Join(staged, snapshotFile), keptSnapshot{j.tenant, result}, false)
	}
	if err != nil {
		return task.Result{}, err
	}
	return result, precopy.Flush(staged)
}

func (j job) deleteSnapshot(ctx context.Context, request task.DeleteSnapshot) error {
	directory, err := j.worker.areaOf(snapshotsArea, request.ID)
	if err != nil {
		return err
	}
	kept, missing := statefile.ReadJSON[keptSnapshot](filepath.Join(directory, snapshotFile))
	parts := slices.Concat(request.Parts, kept.Result.Parts)
	// A failed snapshot may have clones too. Deleting a local one must not depend on Ceph being up.
	if missing != nil && len(parts) == 0 || slices.ContainsFunc(parts, isInCeph) {
		if err := j.dropClones(ctx, request.ID); err != nil {
			return err
		}
	}
	return j.worker.erase(directory)
}

// fetchSnapshot copies a part of a snapshot into an empty directory, in the layout of a volume.
func (j job) fetchSnapshot(ctx context.Context, snapshot string, part cluster.Part, directory string) error {
	if ceph.IsClone(part.ID) {
		return j.readClone(ctx, part.ID, func(files string) error { return j.copyPart(ctx, filepath.Dir(files), directory, part) })
	}
	kept, result, err := j.findSnapshot(snapshot)
	at := slices.IndexFunc(result.Parts, func(p cluster.Part) bool { return p.ID == part.ID && p.Content == part.Content })
	if errors.Is(err, fs.ErrNotExist) || err == nil && at < 0 {
		return fmt.Errorf("%w: the node no longer has the snapshot's data; delete the snapshot", cluster.ErrNotFound)
	}
	if err != nil {
		return err
	}
	return j.copyPart(ctx, filepath.Join(kept, part.ID), directory, result.Parts[at])
}

// copyPart copies between two directories with the layout of a volume.
func (j job) copyPart(ctx context.Context, source, directory string, part cluster.Part) error {
	from, to := local.PlaceIn(source, part.Content), local.PlaceIn(directory, part.Content)
	progress := cluster.CopyProgress{Step: "copying"}
	if part.Content == cluster.ContentDisk {
		j.report(progress)
		if err := j.makeRoom(ctx, directory, disk.Room(from.File.Path, to.File.Path)); err != nil {
			return err
		}
		return disk.WhileRoom(ctx, directory, func(ctx context.Context) error { return disk.Copy(ctx, from.File, to.File.Path) })
	}
	progress.Total = part.Bytes
	rest := func() int64 { return usage.Allocated(from.Directory) - usage.Allocated(directory) }
	_, err := precopy.Clone(ctx, from.Directory, to.Directory, j.copyOptions(ctx, directory, &progress, rest))
	return noRoom(err)
}
