package move

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/move/movehost"
	"github.com/ciaocloud/ciao/cluster/node/data/worker"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Each attempt has a directory in an area of the volumes' file system. Undoing an attempt only
// removes files, so it needs no free space.
//
//	ID/attempt.json         a record; without it the directory is a leftover
//	ID/mark                 the source is sealed, or the target's copy is complete
//	ID/volumes/VOLUME/      on the target: the staged data, which Install renames
//	ID/snapshots/SNAPSHOT/
//	ID/instances/INSTANCE/  own data, in the layout of the worker's waiting area
//	ID/converted            a link whose text is a volume's id; Ceph may have its mount or staged image
const (
	convertedLink = "converted"

	recordFile   = "attempt.json"
	preparedFile = "mark"
	volumesDir   = "volumes"
	snapshotsDir = "snapshots"
	instancesDir = "instances"
)

type record struct {
	task.Attempt
	Outgoing bool     `json:"outgoing,omitempty"` // this node is the source
	VMs      []string `json:"vms,omitempty"`      // ids of the instances that a driver.Migrator sends
	// a conversion's new copy is in place, and its instances are no longer frozen
	Switched bool `json:"switched,omitempty"`
}

func (r record) converts() bool { return r.Storage != "" }

// attempt is a node's state of an attempt. Its session owns it until ended is closed; afterwards
// the holder of its lock in Mover.settling does. The owner changes the first group of fields only
// while it holds Mover.mu.
type attempt struct {
	record
	directory string
	prepared  bool  // preparedFile exists
	placed    bool  // Install has renamed everything
	promised  int64 // bytes of disk space reserved for the target's copy

	departure movehost.Departure // nil until the source has frozen its instances
	arrival   movehost.Arrival   // nil until the target has reserved resources

	cancel context.CancelCauseFunc // of the session; nil for a recovered attempt
	ended  chan struct{}
	calls  chan *call // the source's next steps

	received chan struct{} // closed when a conversion no longer writes to its copy; may be nil
}

func (m *Mover) area() string { return m.config.Volumes.AreaPath(worker.MovesArea) }

// newAttempt validates the ids in a step, because they become file names.
func (m *Mover) newAttempt(step task.Move) (*attempt, error) {
	a := &attempt{directory: filepath.Join(m.area(), step.Attempt)}
	a.Attempt = task.Attempt{ID: step.Attempt, From: step.Ticket.From, To: step.Ticket.To, Volumes: localVolumes(step.MoveSet)}
	if a.Storage = step.Storage; a.converts() {
		if len(step.MoveSet.Volumes) != 1 || a.Storage != cluster.StorageCeph && a.Storage != cluster.StorageLocal {
			return nil, fmt.Errorf("%w: a conversion needs one volume and a known storage", cluster.ErrInvalid)
		}
		a.Volumes = a.Volumes[:1]
	}
	for _, i := range step.MoveSet.Instances {
		a.Instances = append(a.Instances, i.Start.Instance)
	}
	for _, s := range step.MoveSet.Snapshots {
		a.Snapshots = append(a.Snapshots, s.ID)
	}
	for _, id := range idsOf(a.Attempt) {
		if !cluster.ValidID(id) {
			return nil, fmt.Errorf("%w: the move names %.64q, which is not an id", cluster.ErrInvalid, id)
		}
	}
	return a, nil
}

func idsOf(a task.Attempt) []string { return slices.Concat(a.Instances, a.Volumes, a.Snapshots) }

func (r record) overlaps(other task.Attempt) bool {
	theirs := idsOf(other)
	return slices.ContainsFunc(idsOf(r.Attempt), func(id string) bool { return slices.Contains(theirs, id) })
}

func (a *attempt) path(elements ...string) string {
	return filepath.Join(a.directory, filepath.Join(elements...))
}

// create makes the attempt's directory and its record, with the volumes and VMs of a manifest.
func (m *Mover) create(a *attempt, of manifest) error {
	next := a.record
	next.Volumes, next.VMs = of.volumes(), of.ids()
	if err := makeDirectory(a.directory); err != nil {
		return cluster.DiskFull(m.host.Name(), err)
	}
	return m.save(a, next)
}

func (m *Mover) save(a *attempt, next record) error {
	if err := statefile.WriteJSON(a.path(recordFile), next, true); err != nil {
		return cluster.DiskFull(m.host.Name(), err)
	}
	m.update(func() { a.record = next })
	return nil
}

// prepare durably records that the source is sealed, or that the target's copy is complete.
func (m *Mover) prepare(a *attempt) error {
	err := os.WriteFile(a.path(preparedFile), nil, 0o600)
	if err == nil {
		err = statefile.SyncDirectory(a.directory)
	}
	m.update(func() { a.prepared = err == nil })
	return cluster.DiskFull(m.host.Name(), err)
}

// unlink durably removes a file of the attempt, if it exists.
func (a *attempt) unlink(name string) error {
	err := os.Remove(a.path(name))
	if err == nil || errors.Is(err, fs.ErrNotExist) { // an earlier call may have failed to sync
		err = statefile.SyncDirectory(a.directory)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// erase removes an attempt's directory, and unregisters the attempt.
func (m *Mover) erase(a *attempt) error {
	if err := a.unlink(recordFile); err != nil {
		return err
	}
	if exists(a.path(convertedLink)) {
		m.update(func() {
			if m.life.Err() == nil {
				m.group.Go(func() { m.sweep(a) })
			}
		})
	} else if err := os.RemoveAll(a.directory); err != nil {
		return err
	}
	m.update(func() { delete(m.attempts, a.ID) })
	return nil
}

// makeDirectory durably makes a directory and its parents. QEMU may traverse them.
func makeDirectory(name string) error {
	if exists(name) {
		return nil
	}
	if err := makeDirectory(filepath.Dir(name)); err != nil {
		return err
	}
	if err := os.Mkdir(name, 0o711); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return statefile.SyncDirectory(filepath.Dir(name))
}

// exists reports whether a file exists, or may exist.
func exists(name string) bool {
	_, err := os.Lstat(name)
	return !errors.Is(err, fs.ErrNotExist)
}
