package move

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/wait"
)

// settleConversion runs a step that needs no session. Each one takes effect only once, because a
// restored store may repeat it after the volume was converted back.
func (m *Mover) settleConversion(ctx context.Context, a *attempt, step task.Move) error {
	switch {
	case step.Step == task.MoveInstall:
		return m.install(ctx, a, step.Tokens)
	case step.Step == task.MoveDrop && a.Switched:
		return m.dropOriginal(ctx, a)
	case step.Step == task.MoveRelease && !a.Installed, step.Step == task.MoveForget && a.Installed:
		return m.undo(ctx, a)
	}
	return fmt.Errorf("%w: the state of the conversion on %s does not allow the step %s", cluster.ErrConflict, m.host.Name(), step.Step)
}

// switchOver puts the new copy in place, and returns the instances to the launcher. The old copy
// stays, because the controller goes back to it if the node is lost before it has answered.
func (m *Mover) switchOver(ctx context.Context, a *attempt) (err error) {
	if a.Switched {
		return nil
	}
	id := a.Volumes[0]
	if staged := a.path(volumesDir, id); a.Storage == cluster.StorageCeph {
		err = m.placeInCeph(ctx, a, id)
	} else if exists(staged) {
		err = cluster.DiskFull(m.host.Name(), m.placeVolume(ctx, a, id, staged))
	}
	if err == nil {
		err = a.departure.Convert(ctx, id, a.Storage, a.Tokens[id])
	}
	if err != nil {
		return err
	}
	next := a.record
	next.Switched = true
	if err := m.save(a, next); err != nil {
		return err
	}
	a.departure.Thaw()
	return nil
}

// placeInCeph commits the staged image, and gives it its token. Without one it would accept a node
// that returns with a token from the volume's earlier time in Ceph.
func (m *Mover) placeInCeph(ctx context.Context, a *attempt, id string) error {
	if err := m.checkCeph(); err != nil {
		return err
	}
	if err := m.config.Ceph.Commit(ctx, a.ID, id); err != nil {
		return err
	}
	if err := m.config.Ceph.Fence(ctx, id, a.Tokens[id]); !errors.Is(err, cluster.ErrConflict) { // it has a newer one
		return err
	}
	return nil
}

func (m *Mover) checkCeph() error {
	if m.config.Ceph == nil {
		return fmt.Errorf("%w: Ceph is not configured on %s; set storage.ceph in its cluster file", cluster.ErrConflict, m.host.Name())
	}
	return nil
}

// dropOriginal erases the old copy. The record stays, so that a restored store can learn of the
// conversion.
func (m *Mover) dropOriginal(ctx context.Context, a *attempt) error {
	if a.Dropped {
		return nil
	}
	err := m.checkCeph()
	if err == nil {
		err = m.leaveCeph(ctx, a)
	}
	switch {
	case err != nil:
	case a.Storage == cluster.StorageCeph:
		err = m.config.Volumes.Delete(ctx, a.Volumes[0])
	default:
		err = m.config.Ceph.Delete(ctx, a.Volumes[0])
	}
	if err != nil {
		return err
	}
	next := a.record
	next.Dropped = true
	return m.save(a, next)
}

// leaveCeph releases a conversion's mount, and removes its staged image.
func (m *Mover) leaveCeph(ctx context.Context, a *attempt) error {
	volume, err := os.Readlink(a.path(convertedLink))
	if err != nil || m.config.Ceph == nil {
		return nil
	}
	id := filepath.Base(a.directory)
	if err := errors.Join(m.config.Ceph.Unmount(ctx, volume, id), m.config.Ceph.Drop(ctx, id)); err != nil {
		return err
	}
	return a.unlink(convertedLink)
}

// sweep removes the leftovers of an undone conversion, and retries until Ceph answers. If the
// launcher exits first, the next one continues.
func (m *Mover) sweep(a *attempt) {
	if a.received != nil {
		select {
		case <-a.received:
		case <-m.life.Done():
		}
	}
	for tries := 0; m.life.Err() == nil; tries++ {
		err := errors.Join(os.RemoveAll(a.path(volumesDir)), m.leaveCeph(m.life, a))
		if err == nil {
			err = os.RemoveAll(a.directory)
		}
		if err == nil {
			return
		}
		if tries == 0 {
			m.config.Logger.Warn("cannot remove the leftovers of a conversion; retrying", "attempt", a.ID, "error", err)
		}
		_ = wait.Sleep(m.life, m.scaled(collectAgain)) // the loop checks the context
	}
}

// CheckStorage implements movehost.Mover.
func (m *Mover) CheckStorage(v payload.Volume) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range m.attempts {
		if a.converts() && a.Tokens[v.ID] > v.Token && (a.Storage == cluster.StorageCeph) != (v.Storage == cluster.StorageCeph) {
			return fmt.Errorf("volume %s: %w: it has moved to storage %s since this start was ordered; start the instance again", v.Name, cluster.ErrConflict, a.Storage)
		}
	}
	return nil
}
