package usecase

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/lostnode"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// StartInstance starts an instance that has ended, on its node if it has one; with `restart:
// any-node`, elsewhere if that node is missing. An active one is left alone.
func (c *Controller) StartInstance(ctx context.Context, scope, ref string, match ...Tag) (cluster.Instance, error) {
	return c.changeInstance(ctx, scope, ref, match, func(tx store.Tx, i *cluster.Instance, now time.Time) error {
		if service.LeaveStartToService(tx, i) {
			return nil
		}
		if err := state.PutEvent(tx, lostnode.EmptyStartEvent(tx, *i)); err != nil {
			return err
		}
		if state.IsHeld(*i) {
			state.RenewLineages(i)
		}
		// An instance that was stopped mid-update has the new revision, but not its volumes yet.
		interrupted := i.State == cluster.Stopped && !i.Member.Trial.IsZero() && !i.Member.Restarting
		generation := i.Generation
		if err := startAlone(tx, i, now); err != nil || i.Generation == generation {
			return err
		}
		if interrupted {
			s, err := state.Services.Get(tx, i.Service)
			if err != nil {
				return err
			}
			if err := c.site.ArrangeVolumes(tx, s, i); err != nil {
				return err
			}
		}
		return leaveMissingNode(tx, c.overcommit, i)
	})
}

// leaveMissingNode lets a starting instance fail over at once, so that its user does not see it go
// missing first. Sharers that may be running get their grace period.
func leaveMissingNode(tx store.Tx, overcommit cluster.Overcommit, i *cluster.Instance) (err error) {
	if i.Node == "" {
		return nil
	}
	inGrace := func(other cluster.Instance) bool { return state.MayRun(other) && !state.PastGrace(other) }
	if n, _ := state.Nodes.Get(tx, i.Node); n.State != cluster.NodeMissing || slices.ContainsFunc(state.FailoverOf(tx, *i).Group[1:], inGrace) {
		return nil
	}
	if !lostnode.MayFailOver(tx, *i) || lostnode.Obstacle(tx, overcommit, *i) != "" {
		return nil
	}
	if err := cmp.Or(state.Instances.Put(tx, *i), lostnode.FailOver(tx, *i)); err != nil {
		return err
	}
	*i, err = state.Instances.Get(tx, i.ID)
	return err
}

// StopInstance stops an instance, which keeps id, name, addresses and node. One that has ended is
// stopped at once. A failed one leaves its node if that now has another instance of a group that
// must be spread, or stays failed if it has data there.
func (c *Controller) StopInstance(ctx context.Context, scope, ref string, match ...Tag) (cluster.Instance, error) {
	return c.changeInstance(ctx, scope, ref, match, wantStopped)
}

// DeleteInstance deletes an instance. It stays in the list as deleting until its node has
// confirmed. With purge, the instance's own data is erased at once.
func (c *Controller) DeleteInstance(ctx context.Context, scope, ref string, purge bool, match ...Tag) (cluster.Instance, error) {
	return c.changeInstance(ctx, scope, ref, match, func(tx store.Tx, i *cluster.Instance, now time.Time) error {
		err := state.LeaveSharers(tx, *i)
		state.WantDeleted(i, now)
		i.Purge = i.Purge || purge
		return err
	})
}

// changeInstance changes what is wanted of one instance, after unfolding its batch.
func (c *Controller) changeInstance(ctx context.Context, scope, ref string, match []Tag, change func(store.Tx, *cluster.Instance, time.Time) error) (changed cluster.Instance, err error) {
	if err := c.UnfoldInstance(ctx, scope, ref); err != nil {
		return changed, err
	}
	err = c.update(ctx, func(tx store.Tx) error {
		instance, _, err := findInstance(tx, scope, ref)
		if err != nil {
			return err
		}
		if instance, err = state.Instances.Get(tx, instance.ID); err != nil { // protects it
			return state.NoSuch("instance", ref)
		}
		if err := CheckMatch("instance", ref, instance, match); err != nil {
			return err
		}
		before := instance
		if err := change(tx, &instance, time.Now().UTC()); err != nil {
			return fmt.Errorf("instance %q: %w", ref, err)
		}
		changed = instance
		if instance.State == before.State && instance.Desired == before.Desired && instance.Member.Restarting == before.Member.Restarting && instance.Purge == before.Purge {
			return nil
		}
		if before.State == cluster.Failed { // it occupies its node again
			if err := state.SerializeGroup(tx, before); err != nil {
				return err
			}
		}
		return state.Instances.Put(tx, instance)
	})
	return changed, err
}

// startAlone starts an instance, elsewhere if its node got another instance of a group that must be
// spread.
func startAlone(r store.Reader, i *cluster.Instance, now time.Time) error {
	if i.Job != "" && !state.Runs(*i) {
		return fmt.Errorf("%w: it belongs to a run of a job; start a new run with `ciao start job %s`", cluster.ErrConflict, state.JobName(r, i.Job))
	}
	if err := checkDiskStays(r, *i); err != nil {
		return err
	}
	if i.State != cluster.Failed || !state.Crowded(r, *i, i.Node) {
		return wantActive(r, i, now)
	}
	reason := fmt.Sprintf("another instance of group %q has node %s", i.Spec.Requirements.Spread, i.Node)
	if i.Bound {
		return fmt.Errorf("%w: %s, and this one is bound to the same node; delete one of the two", cluster.ErrConflict, reason)
	}
	state.Restart(i, now)
	state.Enter(i, cluster.Pending, reason, now) // it is deleted there first
	return nil
}

func wantActive(r store.Reader, i *cluster.Instance, now time.Time) error {
	if i.Desired == cluster.WantActive && i.State != cluster.Exited && i.State != cluster.Failed {
		return nil
	}
	switch i.State {
	case cluster.Stopped, cluster.Exited, cluster.Failed:
		state.Restart(i, now)
		return nil
	case cluster.Missing:
		if state.FailoverOf(r, *i).Possible() {
			state.Restart(i, now)
			return nil
		}
		return fmt.Errorf("%w: its node is missing; it can be started when the node is back", cluster.ErrConflict)
	}
	return fmt.Errorf("%w: it is %s; wait until that has finished", cluster.ErrConflict, i.State)
}

func wantStopped(r store.Tx, i *cluster.Instance, now time.Time) error {
	switch {
	case i.State == cluster.Deleting:
		return fmt.Errorf("%w: it is being deleted", cluster.ErrConflict)
	case i.State == cluster.Failed && state.Crowded(r, *i, i.Node):
		// stopped, it would occupy the node again
		if !i.Bound {
			// it is deleted there, and stopped then
			state.Enter(i, cluster.Pending, i.Reason, now)
		}
	case i.State == cluster.Exited, i.State == cluster.Failed:
		state.Enter(i, cluster.Stopped, i.Reason, now)
	case i.State == cluster.Pending && i.Node == "":
		state.Enter(i, cluster.Stopped, "", now)
	}
	i.Desired, i.Member.Restarting = cluster.WantStopped, false // its service must not start it again
	return nil
}

// deletesPerTransaction keeps a delete of many within the store's limits.
const deletesPerTransaction = 100

// DeleteInstances deletes the instances that match a filter, and returns them. With an error, it
// returns those that it had deleted by then.
func (c *Controller) DeleteInstances(ctx context.Context, scope string, filter InstanceFilter) (deleted []cluster.Instance, err error) {
	if err := c.unfoldAll(ctx, scope); err != nil {
		return nil, err
	}
	filter.Page = Page{}
	chosen, _, err := c.Instances(ctx, scope, filter)
	if err != nil {
		return nil, err
	}
	for chunk := range slices.Chunk(chosen, deletesPerTransaction) {
		some, err := c.deleteSome(ctx, chunk, filter)
		if err != nil {
			return deleted, err
		}
		deleted = append(deleted, some...)
	}
	return deleted, nil
}

// deleteSome skips instances that have left the filter's states or node since they were selected,
// such as a failed one that somebody has started again.
func (c *Controller) deleteSome(ctx context.Context, chunk []cluster.Instance, filter InstanceFilter) (deleted []cluster.Instance, err error) {
	err = c.update(ctx, func(tx store.Tx) error {
		deleted = nil
		for _, chosen := range chunk {
			instance, err := state.Instances.Get(tx, chosen.ID)
			if err != nil || !filter.Admits(instance.State, instance.Node) {
				continue
			}
			done := instance.Desired == cluster.WantDeleted && (instance.Purge || !filter.Purge)
			instance.Purge = instance.Purge || filter.Purge
			if deleted = append(deleted, instance); done {
				continue
			}
			if err := state.LeaveSharers(tx, instance); err != nil {
				return err
			}
			state.WantDeleted(&instance, time.Now().UTC())
			if err := state.Instances.Put(tx, instance); err != nil {
				return err
			}
		}
		return nil
	})
	return deleted, err
}

// checkDiskStays refuses to start a stopped VM with `drain: start-first` on an evacuated node,
// which it would then leave without its disk. Other instances with local data start in place.
func checkDiskStays(r store.Reader, i cluster.Instance) error {
	if i.Kind != cluster.KindVM || i.Spec.Drain != cluster.StartFirst || i.Service != "" || !state.Ended(i.State) || state.KeptData(r, i) == "" {
		return nil
	}
	if n, err := state.Nodes.Get(r, i.Node); err != nil || !n.Evacuated || n.WithData || state.BoundVolume(r, i.ID) != "" {
		return nil
	}
	return fmt.Errorf("%w: its disk is on a node in maintenance; start it when an operator has restored that node", cluster.ErrConflict)
}
