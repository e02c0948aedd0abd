package collect

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move/follow"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// settle ends a node's part of an attempt, unless an unfinished move owns it. A move stores its
// attempt before any node hears of it, so the store must be read after the node was listed.
func (c *collector) settle(ctx context.Context, node string, a task.Attempt) error {
	var phase cluster.MovePhase // empty if the store does not know the attempt
	err := c.env.Store.View(ctx, func(r store.Reader) error {
		for m := range state.Moves.All(r) {
			if m.Attempt == a.ID {
				phase = m.Phase
			}
		}
		return nil
	})
	undone := phase == cluster.MoveFailed || phase == cluster.MoveCancelled
	switch {
	case err != nil, phase != "" && !phase.Ended():
		return err
	case a.From == node && a.Storage != "":
		return c.settleConversion(ctx, a)
	case a.From == node:
		return c.settleSource(ctx, a, undone)
	case a.To == node:
		return c.settleTarget(ctx, a, undone)
	}
	return nil
}

// settleSource asks the target first, unless the store knows that the attempt was undone. The
// question discards a copy that is not installed, so the answer is final.
func (c *collector) settleSource(ctx context.Context, a task.Attempt, undone bool) error {
	if undone {
		return c.release(ctx, a)
	}
	answer, err := c.call(ctx, a.To, task.MoveDiscard, a.ID)
	switch {
	case c.isLost(err), err == nil && !answer.Installed:
		return c.release(ctx, a)
	case err != nil:
		return err
	}
	installed, found, err := c.find(ctx, a.To, a.ID)
	switch {
	case err != nil:
		return err
	case !found:
		return errors.New("its target has forgotten it meanwhile")
	}
	a.Tokens = installed.Tokens
	if rolledBack(c.env.Store.Latest(), a) {
		err = c.release(ctx, a)
	} else {
		err = c.complete(ctx, a)
	}
	if err == nil {
		_, err = c.call(ctx, a.To, task.MoveForget, a.ID)
	}
	return err
}

// settleTarget discards a copy that is not installed. It keeps the record of an installed one until
// the source has settled, which needs it. If that copy is stale, the reconciler deletes it.
func (c *collector) settleTarget(ctx context.Context, a task.Attempt, undone bool) error {
	answer, err := c.call(ctx, a.To, task.MoveDiscard, a.ID)
	if err != nil || !answer.Installed {
		return err
	}
	if !undone {
		switch _, sealed, err := c.find(ctx, a.From, a.ID); {
		case c.isLost(err):
		case err != nil, sealed:
			return err
		}
	}
	_, err = c.call(ctx, a.To, task.MoveForget, a.ID)
	return err
}

// isLost reports whether a call has failed because its node is gone for good. A restored store
// cannot tell, because the node may have joined after the backup.
func (c *collector) isLost(err error) bool {
	return errors.Is(err, loop.ErrNodeLost) && !state.Restored(c.env.Store.Latest())
}

func (c *collector) find(ctx context.Context, node, attempt string) (_ task.Attempt, found bool, err error) {
	listed, err := c.call(ctx, node, task.MoveList, "")
	for _, a := range listed.Attempts {
		if a.ID == attempt {
			return a, true, err
		}
	}
	return task.Attempt{}, false, err
}

// release lets the source resume, but not an instance that it no longer owns, which may be running
// elsewhere. The reconciler deletes such a copy, and the attempt is released afterwards.
func (c *collector) release(ctx context.Context, a task.Attempt) error {
	if err := c.checkOwned(a); err != nil {
		return err
	}
	_, err := c.call(ctx, a.From, task.MoveRelease, a.ID)
	return err
}

func (c *collector) checkOwned(a task.Attempt) error {
	for _, id := range a.Instances {
		if i, found := state.PeekInstance(c.env.Store.Latest(), id); found && i.Node != a.From {
			return fmt.Errorf("its source has yet to delete its copy of instance %s", id)
		}
	}
	return nil
}

// rolledBack reports whether the store has returned the resources to the source after the commit,
// which raises the tokens above those that the target has installed.
func rolledBack(r store.Reader, a task.Attempt) bool {
	return slices.ContainsFunc(a.Volumes, func(id string) bool {
		v := state.Volumes.Peek(r, id)
		return v != nil && v.Node == a.From && v.Token > a.Tokens[id]
	})
}

// complete records the resources on the target, and then erases the source's copy.
func (c *collector) complete(ctx context.Context, a task.Attempt) error {
	if _, err := c.env.Store.Update(ctx, func(tx store.Tx) error { return record(tx, a) }); err != nil {
		return err
	}
	_, err := c.call(ctx, a.From, task.MoveDrop, a.ID)
	return err
}

// record moves the rows that the store still has on the source of an installed attempt.
func record(tx store.Tx, a task.Attempt) error {
	var failures []error
	var event cluster.Event
	found := func(id, tenant, title, restoring string, err error) {
		if _, moving := state.MoveOf(tx, id); moving || restoring != "" {
			err = fmt.Errorf("%s is part of another move or of a restore", title)
		}
		failures, event = append(failures, err), follow.Event(tenant, title, a.To)
	}
	for _, id := range a.Snapshots {
		if s, err := state.Snapshots.Get(tx, id); err == nil && s.Node == a.From {
			found(id, s.Tenant, "Snapshot "+s.Name, "", follow.Snapshot(tx, s, a.To))
		}
	}
	for _, id := range a.Volumes {
		if v, err := state.Volumes.Get(tx, id); err == nil && v.Node == a.From {
			found(id, v.Tenant, "Volume "+state.VolumeName(v), v.Restoring, follow.Volume(tx, v, a.To, a.Tokens[id]))
		}
	}
	for _, id := range a.Instances {
		if i, err := state.Instances.Get(tx, id); err == nil && i.Node == a.From {
			i.Generation++
			_, err := follow.Instance(tx, i, a.To)
			found(id, i.Tenant, "Instance "+i.Name, i.Restoring, err)
		}
	}
	return errors.Join(append(failures, state.PutEvent(tx, event))...)
}
