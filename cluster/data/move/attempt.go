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
	"github.com/ciaocloud/ciao/cluster/data/move/movehost"
	"github.com/ciaocloud/ciao/cluster/data/task"
	"github.com/ciaocloud/ciao/cluster/data/worker"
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
const (
	recordFile   = "attempt.json"
	markFile     = "mark"
	volumesDir   = "volumes"
	snapshotsDir = "snapshots"
	instancesDir = "instances"
)

type record struct {
	task.Attempt
	Outgoing bool     `json:"outgoing,omitempty"` // this node is the source
	VMs      []string `json:"vms,omitempty"`      // ids of the instances that a driver.Migrator sends
}

// attempt is a node's state of an attempt. Its session owns it until ended is closed, and then the
// holder of its lock in Mover.settling. They change its first group of fields under Mover.mu.
type attempt struct {
	record
	directory string
	marked    bool
	placed    bool  // Install has renamed everything
	promised  int64 // bytes of the disk that the target's copy needs

	departure movehost.Departure // nil until the source has frozen its instances
	arrival   movehost.Arrival   // nil until the target has reserved room

	cancel context.CancelCauseFunc // of the session; nil if an earlier process had it
	ended  chan struct{}
	calls  chan *call // the source's next steps
}

func (m *Mover) area() string { return m.config.Volumes.AreaPath(worker.MovesArea) }

// newAttempt checks the ids of a step's cargo, because they become file names.
func (m *Mover) newAttempt(step task.Move) (*attempt, error) {
	a := &attempt{directory: filepath.Join(m.area(), step.Attempt)}
	a.Attempt = task.Attempt{ID: step.Attempt, From: step.Ticket.From, To: step.Ticket.To, Volumes: localVolumes(step.Cargo)}
	for _, i := range step.Cargo.Instances {
		a.Instances = append(a.Instances, i.Start.Instance)
	}
	for _, s := range step.Cargo.Snapshots {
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

// mark seals the source, or declares the target's copy complete.
func (m *Mover) mark(a *attempt) error {
	err := os.WriteFile(a.path(markFile), nil, 0o600)
	if err == nil {
		err = statefile.SyncDirectory(a.directory)
	}
	m.update(func() { a.marked = err == nil })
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

// erase removes all that is left of an attempt.
func (m *Mover) erase(a *attempt) error {
	if err := a.unlink(recordFile); err != nil {
		return err
	}
	if err := os.RemoveAll(a.directory); err != nil {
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

// Recover implements movehost.Mover. It fails for an unreadable record, which may be that of a
// seal.
func (m *Mover) Recover(ctx context.Context, host movehost.Host) error {
	m.life, m.host = ctx, host
	entries, err := os.ReadDir(m.area())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the node's moves: %w", err)
	}
	var installed, others []*attempt
	for _, entry := range entries {
		if !entry.IsDir() {
			continue
		}
		a := &attempt{directory: filepath.Join(m.area(), entry.Name())}
		if a.record, err = statefile.ReadJSON[record](a.path(recordFile)); errors.Is(err, fs.ErrNotExist) {
			a.ID = entry.Name()
		} else if err != nil {
			return fmt.Errorf("%w; repair the file, or move its directory away if `ciao list moves` shows no unfinished move", err)
		} else {
			a.marked = exists(a.path(markFile))
		}
		if m.attempts[a.ID] = a; a.Installed {
			installed = append(installed, a)
		} else {
			others = append(others, a)
		}
	}
	for _, a := range append(installed, others...) { // a later attempt may have the same instances
		m.recover(a)
	}
	return nil
}

func (m *Mover) recover(a *attempt) {
	if a.Outgoing {
		a.departure = m.host.Frozen(a.Instances, a.Volumes, a.marked)
		return
	}
	if a.arrival = m.host.Reserved(a.Instances); !a.Installed {
		return
	}
	if err := m.place(m.life, a); err != nil {
		m.config.Logger.Error("cannot install the data of a move; the controller retries", "attempt", a.ID, "error", err)
	}
}

// Run implements movehost.Mover.
func (m *Mover) Run() {
	m.mu.Lock()
	for _, a := range m.attempts {
		if a.cancel == nil && !a.marked {
			m.group.Go(func() { m.collect(a) })
		}
	}
	m.mu.Unlock()
	<-m.life.Done()
	m.update(func() {}) // open has either started its session, or starts none
	m.group.Wait()
}
