package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/precopy"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// A restore stages all parts, writes a journal, and then moves each part into place. No target
// changes before the journal exists. Once it exists, the restore is never rolled back.
//
//	.restores/ID/N/        part N, in the layout of a volume; later the data that it has replaced
//	.restores/ID/journal
//	.restores/ID/ceph      exists if the restore may have images in Ceph
//	.restored/ID           the journal of a completed restore
const (
	restoresArea = "restores"
	restoredArea = "restored"
	journalFile  = "journal"
	cephFile     = "ceph"
)

type journal struct {
	Instance string       `json:"instance,omitempty"`
	Parts    []stagedPart `json:"parts"`
	Warnings []string     `json:"warnings,omitempty"`
}

type stagedPart struct {
	cluster.Part
	// Inode identifies the staged directory, so that a retry does not swap it back. It is zero in
	// Ceph.
	Inode uint64 `json:"inode,omitempty"`
	// From is the part's directory if that is still in the trash.
	From string `json:"from,omitempty"`
}

func (j job) restore(ctx context.Context, request task.Restore) (task.Result, error) {
	staging, err := j.worker.areaOf(restoresArea, request.ID)
	if err != nil {
		return task.Result{}, err
	}
	done, err := j.worker.areaOf(restoredArea, request.ID)
	if err != nil {
		return task.Result{}, err
	}
	defer j.Trash.Hold(request.Source.Deletion)()
	for _, deletion := range request.Spare {
		defer j.Trash.Hold(deletion)()
	}
	record, err := statefile.ReadJSON[journal](done)
	if errors.Is(err, fs.ErrNotExist) {
		record, err = j.stageAndCommit(ctx, request, staging, done)
	} else if err != nil {
		err = task.Interrupted(err)
	}
	if !task.IsInterrupted(err) {
		if err := j.discardRestore(ctx, request.ID); err != nil {
			j.Logger.Warn("cannot remove the leftovers of a restore", "restore", request.ID, "error", err)
		}
	}
	return task.Result{Warnings: record.Warnings}, err
}

// stageAndCommit returns an interrupted error if a journal may exist.
func (j job) stageAndCommit(ctx context.Context, request task.Restore, staging, done string) (journal, error) {
	name := filepath.Join(staging, journalFile)
	record, err := statefile.ReadJSON[journal](name)
	begun := !errors.Is(err, fs.ErrNotExist)
	if !begun {
		record, err = j.stageWithRoom(ctx, request, staging)
	}
	var held []driver.Held
	var release func()
	if err == nil {
		held, release, err = j.holdTargets(ctx, request)
	}
	switch {
	case err != nil && begun:
		return record, task.Interrupted(err)
	case err != nil:
		return record, err
	}
	defer release()
	if !begun {
		if err := statefile.WriteJSON(name, record, true); err != nil {
			if removal := os.Remove(name); removal != nil && !errors.Is(removal, fs.ErrNotExist) {
				return record, task.Interrupted(err)
			}
			return record, fullDisk(err)
		}
	}
	if err := j.commit(context.WithoutCancel(ctx), request.ID, record, staging, done); err != nil {
		return record, task.Interrupted(fmt.Errorf("put the restored data in place: %w", err))
	}
	j.adoptNow(ctx, held, record.Instance)
	return record, nil
}

// holdTargets holds the instances that use the targets of a restore. It fails if one is running.
func (j job) holdTargets(ctx context.Context, request task.Restore) ([]driver.Held, func(), error) {
	var volumes []string
	for _, part := range request.Parts {
		if part.Role == cluster.PartVolume {
			volumes = append(volumes, part.Volume)
		}
	}
	held, release, err := j.host.Hold(ctx, request.Instance, volumes)
	if errors.Is(err, cluster.ErrNotFound) { // a new instance reaches its node only after its data
		held, release, err = j.host.Hold(ctx, "", volumes)
	}
	if err != nil {
		return nil, nil, err
	}
	if at := slices.IndexFunc(held, func(h driver.Held) bool { return h.Running }); at >= 0 {
		release()
		return nil, nil, fmt.Errorf("%w: instance %s is using the data; stop it, and try again", cluster.ErrConflict, held[at].Name)
	}
	return held, release, nil
}

// stage fetches all parts, and makes them durable.
func (j job) stage(ctx context.Context, request task.Restore, staging string) (journal, error) {
	record, err := j.planRestore(ctx, request)
	if err != nil {
		return record, err
	}
	if err := errors.Join(j.discardRestore(ctx, request.ID), os.Mkdir(staging, 0o711)); err != nil {
		return record, fullDisk(err)
	}
	var total, done int64
	for _, part := range record.Parts {
		total += part.Bytes
	}
	for n, part := range record.Parts {
		one := j
		one.report = func(p cluster.CopyProgress) {
			j.report(cluster.CopyProgress{Step: "restoring", Done: done + min(p.Done, part.Bytes), Total: total})
		}
		one.warn = func(text string) { record.Warnings = append(record.Warnings, describePart(part.Part)+": "+text) }
		one.report(cluster.CopyProgress{})
		if err := one.stagePart(ctx, request, &record.Parts[n], filepath.Join(staging, strconv.Itoa(n))); err != nil {
			return record, err
		}
		done += part.Bytes
	}
	return record, fullDisk(precopy.Flush(staging))
}

// planRestore chooses the parts to stage. It leaves out the directories that an existing container
// no longer has, because it could never adopt them.
func (j job) planRestore(ctx context.Context, request task.Restore) (journal, error) {
	record := journal{Instance: request.Instance}
	held, release, err := j.holdTargets(ctx, request)
	if err != nil {
		return record, err
	}
	defer release()
	var present []driver.OwnData
	owner, exists := ownerOf(ctx, held, request.Instance)
	if exists {
		if present, err = owner.OwnData(ctx, request.Instance); err != nil {
			return record, err
		}
	}
	for _, part := range request.Parts {
		has := slices.ContainsFunc(present, func(data driver.OwnData) bool { return data.Target == part.Target })
		switch isVolume := part.Role == cluster.PartVolume; {
		case isVolume && !cluster.ValidID(part.Volume), !isVolume && !cluster.ValidID(request.Instance):
			return record, fmt.Errorf("%w: a part has no valid target", cluster.ErrInvalid)
		case part.Role == cluster.PartImageVolume && exists && !has:
			record.Warnings = append(record.Warnings, part.Target+" is not restored, because the instance no longer has a VOLUME there")
		default:
			record.Parts = append(record.Parts, stagedPart{Part: part})
		}
	}
	return record, nil
}

type owningDriver interface {
	driver.Driver
	driver.Owner
}

// ownerOf returns the driver of a held instance, if the instance exists and its driver is a
// driver.Owner.
func ownerOf(ctx context.Context, held []driver.Held, instance string) (owningDriver, bool) {
	for _, h := range held {
		if owner, able := h.Driver.(owningDriver); able && h.ID == instance {
			status, err := h.Driver.Status(ctx, instance)
			return owner, err == nil && status.Condition != driver.Absent
		}
	}
	return nil, false
}

func (j job) stagePart(ctx context.Context, request task.Restore, staged *stagedPart, directory string) (err error) {
	part := staged.Part
	inCeph := part.Storage == cluster.StorageCeph
	if inCeph {
		if err := statefile.Write(filepath.Join(filepath.Dir(directory), cephFile), nil, true); err != nil {
			return fullDisk(err)
		}
	}
	if inCeph && request.Source.Snapshot != "" && ceph.IsClone(part.ID) {
		return j.stageCeph(ctx, request.ID, part, storage.Place{RBD: storage.RBD{Image: part.ID}})
	}
	if err := os.Mkdir(directory, 0o711); err != nil {
		return fullDisk(err)
	}
	from := directory
	switch {
	case request.Source.Snapshot != "":
		err = j.fetchSnapshot(ctx, request.Source.Snapshot, part, directory)
	case request.Source.Deletion != "":
		from, err = j.fetchDeletion(ctx, request, part, directory)
	case request.Repository != nil:
		err = j.fetchBackup(ctx, *request.Repository, part, directory)
	default:
		err = fmt.Errorf("%w: the restore has no source", cluster.ErrInvalid)
	}
	place := local.PlaceIn(from, part.Content)
	switch {
	case err != nil:
		return err
	case inCeph:
		return errors.Join(j.stageCeph(ctx, request.ID, part, place), os.RemoveAll(directory))
	case part.Content == cluster.ContentDisk && part.Role != cluster.PartVariables:
		if err := disk.Grow(ctx, place.File.Path, part.SizeMiB<<20); err != nil {
			return err
		}
	}
	if from != directory {
		staged.From = from
	}
	staged.Inode, err = inodeOf(from)
	return err
}

func inodeOf(name string) (uint64, error) {
	var stat unix.Stat_t
	err := unix.Lstat(name, &stat)
	return stat.Ino, cluster.Wrap(err, "stat %s", name)
}

// commit completes a restore that has a journal. It is idempotent.
func (j job) commit(ctx context.Context, id string, record journal, staging, done string) error {
	if err := j.worker.commitLocal(record, staging); err != nil {
		return err
	}
	for _, part := range record.Parts {
		if part.Storage == cluster.StorageCeph {
			if err := j.commitCeph(ctx, id, part.Part); err != nil {
				return err
			}
		}
	}
	if err := os.Rename(filepath.Join(staging, journalFile), done); err != nil {
		return err
	}
	return statefile.SyncDirectory(filepath.Dir(done))
}

// commitLocal moves the local parts that are still staged.
func (w *Worker) commitLocal(record journal, staging string) error {
	if err := leaveTrash(record, staging); err != nil {
		return err
	}
	for n, part := range record.Parts {
		w.expireStaged(cmp.Or(part.Volume, record.Instance)) // the staging copy is now outdated
		directory := filepath.Join(staging, strconv.Itoa(n))
		inode, err := inodeOf(directory)
		switch {
		case errors.Is(err, fs.ErrNotExist), err == nil && inode != part.Inode:
			continue
		case err != nil:
		case part.Role == cluster.PartVolume:
			err = w.config.Volumes.Exchange(part.Volume, directory)
		default:
			err = w.await(record.Instance, part.Part, directory)
		}
		if err != nil {
			return err
		}
	}
	return statefile.SyncDirectory(staging)
}

// leaveTrash moves parts from the trash onto their empty directories in the staging area, which
// needs no free space. Otherwise the trash could erase them before a retry, and the exchange would
// put the replaced data into the deletion.
func leaveTrash(record journal, staging string) error {
	for n, part := range record.Parts {
		if part.From == "" {
			continue
		}
		inode, err := inodeOf(part.From)
		if err == nil && inode == part.Inode {
			err = unix.Rename(part.From, filepath.Join(staging, strconv.Itoa(n))) // os.Rename replaces no directory
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("take %s from the trash: %w", describePart(part.Part), err)
		}
	}
	return nil
}

// adoptNow installs the restored data in an existing instance, so that the instance can be copied
// or deleted before its next start. After an error, that start installs the data.
func (j job) adoptNow(ctx context.Context, held []driver.Held, instance string) {
	if owner, exists := ownerOf(ctx, held, instance); exists {
		if err := j.worker.Adopt(ctx, owner, instance); err != nil {
			j.Logger.Warn("restored data waits for the next start of its instance", "instance", instance, "error", err)
		}
	}
}

// FinishRestores completes the local part of each restore that a crash has interrupted. Call it
// before any instance starts.
func (w *Worker) FinishRestores() error {
	area, ids, err := w.list(restoresArea)
	for _, id := range ids {
		staging := filepath.Join(area, id)
		record, failure := statefile.ReadJSON[journal](filepath.Join(staging, journalFile))
		if failure == nil {
			err = errors.Join(err, w.commitLocal(record, staging))
		} else if !errors.Is(failure, fs.ErrNotExist) {
			err = errors.Join(err, failure)
		}
	}
	return cluster.Wrap(err, "complete interrupted restores")
}

// discardRestore erases a restore's staged parts, and the data that they replaced.
func (j job) discardRestore(ctx context.Context, id string) error {
	staging, err := j.worker.areaOf(restoresArea, id)
	if err != nil {
		return err
	}
	if _, err := os.Lstat(staging); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	// A local restore must not depend on Ceph being up.
	if _, err := os.Lstat(filepath.Join(staging, cephFile)); !errors.Is(err, fs.ErrNotExist) {
		if err := j.dropClones(context.WithoutCancel(ctx), id); err != nil {
			return err // the directory stays, so that a Collect task finds it
		}
	}
	return j.worker.erase(staging)
}
