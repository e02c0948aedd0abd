package worker

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/internal/diskspace"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/wait"
)

// A backup reads from staging copies. Copies of directories are kept, so that the next backup
// copies and reads only the changes. They are a cache, and are removed first when disk space is
// low.
//
//	.staging/VOLUME/           in the layout of a volume
//	.staging/INSTANCE/PART/    the same for a VOLUME directory
//	.staging/BACKUP.clones     marks a backup that may have clones in Ceph
//	.staging/*.gone            is being removed
const (
	stagingArea  = "staging"
	clonesSuffix = ".clones"

	maxStagingAge = 35 * 24 * time.Hour
	// Staging copies are removed when less than 1/stagingShare of the disk, at most stagingReserve,
	// is free. The trash evicts at a lower threshold.
	stagingShare   = 8
	stagingReserve = 8 << 30

	idLength = 36

	sweepEvery   = 2 * time.Second
	tidyEvery    = 10 * time.Minute
	cleanupLimit = 2 * time.Minute
)

// stagedBackup holds the copies of one backup.
type stagedBackup struct {
	job
	area, id, instance string
	owners             []string // the ids of the volumes and the instance, which are locked
	unlocks            []func()
	temporary          []string // the directories of disks
}

func (j job) stageBackup(ctx context.Context, id string, what task.Capture) (*stagedBackup, error) {
	area, err := j.Volumes.Area(stagingArea)
	if err != nil {
		return nil, err
	}
	s := &stagedBackup{job: j, area: area, id: id, instance: what.Instance}
	if what.Instance != "" {
		s.owners = append(s.owners, what.Instance)
	}
	for _, part := range what.Volumes {
		s.owners = append(s.owners, part.Volume)
	}
	if slices.ContainsFunc(s.owners, func(id string) bool { return !cluster.ValidID(id) }) {
		return nil, fmt.Errorf("%w: the backup names a volume or an instance without a valid id", cluster.ErrInvalid)
	}
	slices.Sort(s.owners)
	for _, name := range slices.Concat([]string{id + clonesSuffix}, slices.Compact(slices.Clone(s.owners))) {
		unlock, err := j.worker.staged.Lock(ctx, name)
		if err != nil {
			s.unlock()
			return nil, err
		}
		s.unlocks = append(s.unlocks, unlock)
	}
	if slices.ContainsFunc(what.Volumes, func(p cluster.Part) bool { return p.Storage == cluster.StorageCeph }) {
		err := j.dropClones(ctx, id) // of an interrupted attempt
		if err == nil {
			err = fullDisk(os.WriteFile(filepath.Join(area, id+clonesSuffix), nil, 0o600))
		}
		if err != nil {
			s.unlock()
			return nil, err
		}
	}
	return s, nil
}

func (s *stagedBackup) unlock() {
	for _, unlock := range s.unlocks {
		unlock()
	}
}

// directory is destination.directory.
func (s *stagedBackup) directory(part cluster.Part) (string, error) {
	if part.Content == cluster.ContentDisk {
		directory, err := s.Volumes.Stage()
		if err == nil {
			s.temporary = append(s.temporary, directory)
		}
		return directory, err
	}
	top := filepath.Join(s.area, part.Volume)
	directory := top
	if part.Role != cluster.PartVolume {
		top = filepath.Join(s.area, s.instance)
		directory = filepath.Join(top, partName(part))
	}
	if err := os.MkdirAll(directory, 0o700); err != nil {
		return "", fullDisk(err)
	}
	return directory, os.Chtimes(top, time.Time{}, time.Now())
}

// close removes the copies of disks. If all is set, it also removes those of directories.
func (s *stagedBackup) close(ctx context.Context, all bool) {
	defer s.unlock()
	err := s.removeClones(context.WithoutCancel(ctx), s.area, s.id)
	for _, directory := range s.temporary {
		err = errors.Join(err, os.RemoveAll(directory))
	}
	for _, owner := range s.owners {
		if all {
			err = errors.Join(err, removeStaged(filepath.Join(s.area, owner)))
		}
	}
	if err != nil {
		s.Logger.Warn("cannot remove the temporary copies of a backup", "backup", s.id, "error", err)
	}
}

// removeClones removes a backup's clones if its marker file exists, and then that file.
func (j job) removeClones(ctx context.Context, area, id string) error {
	mark := filepath.Join(area, id+clonesSuffix)
	if _, err := os.Lstat(mark); err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(float64(cleanupLimit)*j.TimeScale))
	defer cancel()
	if err := j.dropClones(ctx, id); err != nil {
		return err
	}
	return os.Remove(mark)
}

// removeStaged renames a copy first, so that a half-removed one is never mistaken for a complete
// one.
func removeStaged(directory string) error {
	gone := directory + rand.Text() + ".gone"
	if err := os.Rename(directory, gone); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return os.RemoveAll(gone)
}

// expireStaged marks the staging copy of a volume or an instance as expired. A sweep removes it
// once no backup is reading it.
func (w *Worker) expireStaged(id string) {
	if cluster.ValidID(id) {
		_ = os.Chtimes(filepath.Join(w.config.Volumes.AreaPath(stagingArea), id), time.Time{}, time.Unix(1, 0)) // most have none
	}
}

// Staging lists the directories of staging copies.
func (w *Worker) Staging() []string {
	return append(w.config.Volumes.Staged(), w.config.Volumes.AreaPath(stagingArea))
}

// DropStaging removes the staging copies and restic's caches, unless they are in use.
func (w *Worker) DropStaging() {
	w.sweepStaging(true)
	if w.config.Restic != nil {
		w.config.Restic.Tidy(true)
	}
}

// Directories says what the worker's large areas hold, by path.
func (w *Worker) Directories() map[string]string {
	at := w.config.Volumes.AreaPath
	return map[string]string{at(snapshotsArea): "snapshots", at(stagingArea): "caches of backups", at(CacheArea): "caches of backups"}
}

// CanBackUp reports whether the node has the programs for backups. Sweep updates the answer, so
// installing them needs no restart.
func (w *Worker) CanBackUp() bool { return w.hasRestic.Load() }

func (w *Worker) findRestic() { w.hasRestic.Store(w.config.Restic != nil && restic.Available() == nil) }

// Sweep periodically removes stale staging copies and caches, and others too when disk space is
// low, until ctx ends.
func (w *Worker) Sweep(ctx context.Context) error {
	for tidied := (time.Time{}); ; {
		thorough := time.Since(tidied) > tidyEvery
		if thorough {
			tidied = time.Now()
			w.sweepClones(ctx)
		}
		w.findRestic()
		if short := w.sweepStaging(false).short; w.config.Restic != nil && (short || thorough) {
			w.config.Restic.Tidy(short)
		}
		if wait.Sleep(ctx, sweepEvery) != nil {
			return nil
		}
	}
}

// sweepClones removes the clones that killed backups have left in Ceph.
func (w *Worker) sweepClones(ctx context.Context) {
	area, entries := w.stagingEntries()
	for _, entry := range entries {
		name := entry.Name()
		if filepath.Ext(name) != clonesSuffix {
			continue
		}
		if unlock, _ := w.staged.Try(name); unlock != nil {
			if err := (job{Config: w.config}).removeClones(ctx, area, name[:len(name)-len(clonesSuffix)]); err != nil {
				w.config.Logger.Warn("cannot remove the clones of an interrupted backup", "error", err)
			}
			unlock()
		}
	}
}

func (w *Worker) stagingEntries() (area string, entries []fs.FileInfo) {
	area, err := w.config.Volumes.Area(stagingArea)
	if err != nil {
		return area, nil
	}
	listed, _ := os.ReadDir(area) // the next sweep tries again
	for _, entry := range listed {
		if info, err := entry.Info(); err == nil {
			entries = append(entries, info)
		}
	}
	sorting.Sort(entries, func(a, b fs.FileInfo) int { return a.ModTime().Compare(b.ModTime()) })
	return area, entries
}

type swept struct {
	removed bool
	short   bool // the disk is still short of space
}

// sweepStaging removes the copies of deleted originals, and the least recently used ones while disk
// space is low. If all is set, it removes every copy that is not in use.
func (w *Worker) sweepStaging(all bool) (result swept) {
	area, entries := w.stagingEntries()
	result.short = shortOfRoom(area)
	for _, entry := range entries {
		name := entry.Name()
		if !entry.IsDir() || !all && !result.short && time.Since(entry.ModTime()) < maxStagingAge && w.hasOriginal(name) {
			continue
		}
		unlock, _ := w.staged.Try(name[:min(len(name), idLength)])
		if unlock == nil {
			continue
		}
		remove := os.RemoveAll
		if cluster.ValidID(name) {
			remove = removeStaged
		}
		err := remove(filepath.Join(area, name))
		if unlock(); err != nil {
			w.config.Logger.Warn("cannot remove a staging copy", "error", err)
		}
		result = swept{removed: result.removed || err == nil, short: shortOfRoom(area)}
	}
	return result
}

func (w *Worker) hasOriginal(id string) bool {
	if _, err := w.config.Volumes.Find(context.Background(), id); err == nil || !cluster.ValidID(id) {
		return err == nil
	}
	_, err := os.Lstat(filepath.Join(w.config.Instances, id))
	return err == nil
}

func shortOfRoom(directory string) bool {
	s, err := diskspace.Of(directory)
	return err == nil && (s.Free < min(s.Size/stagingShare, stagingReserve) || s.FreeInodes < s.Inodes/50)
}
