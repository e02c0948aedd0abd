package move

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/storage/trash"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Durations, before the time scale is applied.
const (
	// undoLimit bounds each call of undo. A VM may have to complete its shutdown first.
	undoLimit    = 15 * time.Minute
	collectAgain = 5 * time.Second
)

const (
	// tokenLink, in a volume's directory, is a symbolic link whose text is the volume's token.
	tokenLink = "token"
	// broughtFile, among an instance's waiting data, indicates that the data came from a move.
	broughtFile = "moved"
)

// settle runs a step that needs no session.
func (m *Mover) settle(ctx context.Context, step task.Move) (result task.Result, err error) {
	onSource := step.Step == task.MoveRelease || step.Step == task.MoveDrop
	a, unlock, err := m.takeOver(ctx, step, onSource)
	if err != nil {
		return result, err
	}
	defer unlock()
	switch {
	case a == nil && step.Step == task.MoveInstall:
		return result, fmt.Errorf("%w: %s has no copy of the move's data", cluster.ErrNotFound, m.host.Name())
	case a == nil:
		return result, nil
	case a.converts():
		return result, m.settleConversion(ctx, a, step)
	case step.Step == task.MoveInstall:
		return result, m.install(ctx, a, step.Tokens)
	case step.Step == task.MoveDrop:
		return result, m.drop(ctx, a)
	case step.Step == task.MoveForget:
		return result, m.forget(ctx, a)
	case a.Installed:
		return task.Result{Installed: true}, m.place(ctx, a)
	}
	return result, m.undo(ctx, a)
}

// takeOver ends the session of a step's attempt, and locks the attempt. It returns a nil attempt if
// the node does not have it in the given role.
func (m *Mover) takeOver(ctx context.Context, step task.Move, onSource bool) (a *attempt, unlock func(), err error) {
	m.update(func() {
		if found := m.attempts[step.Attempt]; found != nil && (found.Outgoing == onSource || found.converts()) {
			a = found
		}
	})
	if a == nil {
		return nil, func() {}, nil
	}
	if a.cancel != nil {
		a.cancel(interrupted("the controller has ended the attempt"))
		select {
		case <-a.ended:
		case <-ctx.Done():
			return nil, nil, context.Cause(ctx)
		}
	}
	if unlock, err = m.settling.Lock(ctx, a.ID); err != nil || m.find(step.Attempt) != a {
		return nil, unlock, err
	}
	return a, unlock, nil
}

// collect undoes an attempt whose session ended before the node was prepared, and retries until it
// succeeds. If the launcher exits first, the next one continues.
func (m *Mover) collect(a *attempt) {
	for id, tries := filepath.Base(a.directory), 0; m.life.Err() == nil; tries++ {
		unlock, err := m.settling.Lock(m.life, id)
		if err != nil {
			return
		}
		if m.find(id) == a && !a.prepared {
			err = m.undo(m.life, a)
		}
		if unlock(); err == nil {
			return
		}
		if tries == 0 {
			m.config.Logger.Error("cannot undo a move; retrying", "attempt", id, "error", err)
		}
		_ = wait.Sleep(m.life, m.scaled(collectAgain)) // the loop checks the context
	}
}

// undo resumes the source's instances, or erases the target's copy. It removes preparedFile first,
// so that a crash cannot leave a partial copy that counts as complete.
func (m *Mover) undo(ctx context.Context, a *attempt) error {
	ctx, cancel := context.WithTimeout(ctx, m.scaled(undoLimit))
	defer cancel()
	if err := a.unlink(preparedFile); err != nil {
		return err
	}
	m.update(func() { a.prepared = false })
	if a.arrival != nil {
		if err := a.arrival.Discard(ctx); err != nil {
			return err
		}
	}
	if a.departure != nil {
		if err := m.stay(ctx, a); err != nil {
			a.departure.Seal() // so that the instance can at least be deleted
			return err
		}
		// If the record outlived the thaw, a later Stay could disturb another copy of the VM's
		// disks.
		if err := a.unlink(recordFile); err != nil {
			return err
		}
		a.departure.Thaw()
	}
	return m.erase(a)
}

// stay undoes the emigration of the attempt's VMs.
func (m *Mover) stay(ctx context.Context, a *attempt) error {
	migrator := m.migrator()
	if migrator == nil {
		return nil
	}
	for _, id := range a.VMs {
		if err := migrator.Stay(ctx, id); err != nil && !errors.Is(err, cluster.ErrNotFound) {
			return err
		}
	}
	return nil
}

// install records the commit, after which the copy is never discarded, and puts the copy in place.
func (m *Mover) install(ctx context.Context, a *attempt, tokens map[string]uint64) error {
	if !a.prepared {
		return fmt.Errorf("%w: %s has no complete copy of the move's data", cluster.ErrNotFound, m.host.Name())
	}
	if !a.Installed {
		next := a.record
		next.Installed, next.Tokens = true, tokens
		if err := m.save(a, next); err != nil {
			return err
		}
	}
	if a.converts() {
		return m.switchOver(ctx, a)
	}
	return m.place(ctx, a)
}

// place renames the staged data into place. It is idempotent.
func (m *Mover) place(ctx context.Context, a *attempt) error {
	if a.placed {
		return nil
	}
	for _, kind := range []struct {
		directory string
		ids       []string
		place     func(id, staged string) error
	}{
		{volumesDir, a.Volumes, func(id, staged string) error { return m.placeVolume(ctx, a, id, staged) }},
		{snapshotsDir, a.Snapshots, m.config.Worker.KeepSnapshot},
		{instancesDir, a.Instances, m.config.Worker.AwaitAll},
	} {
		for _, id := range kind.ids {
			if staged := a.path(kind.directory, id); exists(staged) {
				if err := kind.place(id, staged); err != nil {
					return cluster.DiskFull(m.host.Name(), err)
				}
			}
		}
	}
	m.update(func() { a.placed = true })
	a.arrival.Install()
	return nil
}

// placeVolume writes a staged volume's token, and renames the volume into place. A stale copy with
// the same id goes to the trash.
func (m *Mover) placeVolume(ctx context.Context, a *attempt, id, staged string) error {
	link := filepath.Join(staged, tokenLink)
	if err := errors.Join(os.RemoveAll(link), os.Symlink(strconv.FormatUint(a.Tokens[id], 10), link), statefile.SyncDirectory(staged)); err != nil {
		return err
	}
	if exists(m.volumeDirectory(id)) {
		deletion := uuid.NewSHA1(uuid.Nil, []byte(a.ID+"/"+id)).String()
		if _, err := m.config.Trash.DiscardVolume(ctx, id, deletion, trash.Retention{Period: cluster.DefaultKeepDeleted}); err != nil {
			return err
		}
	}
	return m.config.Volumes.Exchange(id, staged)
}

func (m *Mover) volumeDirectory(id string) string { return filepath.Join(filepath.Dir(m.area()), id) }

// Token implements movehost.Mover.
func (m *Mover) Token(volume string) uint64 {
	text, _ := os.Readlink(filepath.Join(m.volumeDirectory(volume), tokenLink)) // most have none
	token, _ := strconv.ParseUint(text, 10, 64)
	return token
}

// Brought implements movehost.Mover.
func (m *Mover) Brought(instance string) bool {
	return exists(filepath.Join(m.config.Worker.WaitingDirectory(instance), broughtFile))
}

// drop erases a sealed source's copy. The instances go first, so that none ever lacks its volumes.
func (m *Mover) drop(ctx context.Context, a *attempt) error {
	if !a.prepared {
		return fmt.Errorf("%w: %s is not sealed, so its copy of the move's data may be the newer one", cluster.ErrConflict, m.host.Name())
	}
	if err := a.departure.Drop(ctx); err != nil {
		return err
	}
	for _, id := range a.Volumes {
		if err := m.config.Volumes.Delete(ctx, id); err != nil {
			return err
		}
	}
	for _, id := range a.Snapshots {
		if err := m.config.Worker.EraseSnapshot(id); err != nil {
			return err
		}
	}
	if err := m.erase(a); err != nil {
		return err
	}
	a.departure.Thaw()
	return nil
}

// forget erases the target's record of an installed attempt.
func (m *Mover) forget(ctx context.Context, a *attempt) error {
	if !a.Installed {
		return fmt.Errorf("%w: %s has not installed the move's data", cluster.ErrConflict, m.host.Name())
	}
	if err := m.place(ctx, a); err != nil {
		return err
	}
	a.arrival.Settle()
	return m.erase(a)
}
