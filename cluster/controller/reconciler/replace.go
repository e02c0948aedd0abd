package reconciler

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/quota"
	"github.com/ciaocloud/ciao/cluster/store"
)

// An instance of a workload with drain: start-first is replaced when it leaves its node: a new
// instance of the same recipe starts elsewhere, and once that is active the old one is stopped and
// deleted. Each step is one transaction over both rows. So whatever is killed in between, one of
// the two stays, and the rows say which:
//
//	old.Replacement = new, new.Replaces = old     the new one comes up; until it is active, the old one counts
//	old.Retired, new.Replaces = ""                the new one counts and has the external IPs and named ports; the old one is stopped, then deleted
//
// If the old one stays after all, the new one is deleted.

// succession describes the replacement of an instance, and the one that it replaces itself.
type succession struct {
	found    bool // the replacement exists
	state    cluster.State
	unneeded bool // it replaces an instance that needs no replacement
}

func (r *Reconciler) successionOf(view store.Reader, i cluster.Instance) (s succession) {
	if i.Replacement != "" {
		next, err := state.Instances.Get(view, i.Replacement)
		s.found = err == nil && next.Desired == cluster.WantActive
		s.state = next.State
	}
	if i.Replaces != "" {
		old, err := state.Instances.Get(view, i.Replaces)
		s.unneeded = err != nil || unneeded(old, i, r.node(old.Node).evacuated)
	}
	return s
}

// unneeded reports whether an instance does not need its replacement any more. evacuated says that
// its node is being evacuated.
func unneeded(old, next cluster.Instance, evacuated bool) bool {
	switch {
	case old.Desired != cluster.WantActive, old.Replacement != next.ID, state.Ended(old.State):
		return true
	case old.Node == "":
		// its node was lost, so it goes elsewhere itself, unless the replacement is active already
		return next.State != cluster.Active
	}
	return !evacuated
}

// replaceable reports whether the instance starts elsewhere before it stops.
func replaceable(i cluster.Instance) bool {
	return i.Spec.Drain == cluster.StartFirst && i.Replaces == "" && i.Desired == cluster.WantActive
}

// replaceFirst moves an active instance off its node, its replacement first.
func (d decider) replaceFirst() decision {
	switch {
	case d.m.alone != "": // the quota has no room for both
		return d.mark(cluster.Stopping, fmt.Sprintf("node %s is being evacuated, and nothing can be started beside it: %s", d.i.Node, d.m.alone))
	case !d.s.next.found:
		return decision{action: replace}
	case d.s.next.state == cluster.Active:
		return decision{action: retire}
	}
	return decision{} // decided again when the replacement changes
}

// replaceInstance creates the replacement of an instance, with its reservations. If the quota
// refuses it, the instance stops first.
func (r *Reconciler) replaceInstance(then cluster.Instance) {
	r.edits = append(r.edits, edit{cost: replaceCost, apply: func(tx store.Tx) (func(), error) {
		old, err := state.Instances.Get(tx, then.ID)
		if err != nil || !unchanged(then, old) || old.Replacement != then.Replacement {
			return nil, nil
		}
		next, usage, segments, err := successor(tx, old, r.sharedPorts, time.Now().UTC())
		if errors.Is(err, cluster.ErrOverQuota) || errors.Is(err, cluster.ErrTooLarge) || errors.Is(err, cluster.ErrNoCapacity) || errors.Is(err, cluster.ErrConflict) {
			event := state.InstanceEvent(old, cluster.Warning, "NotReplaced", "Instance "+old.Name+" stops before it starts elsewhere: "+err.Error())
			return func() { r.memory(old.ID).alone = err.Error(); r.dirty[old.ID] = true }, state.PutEvent(tx, event)
		}
		if err != nil {
			return nil, err
		}
		next, _ = cluster.Batch{ID: uuid.NewString(), Template: next, Count: 1, Segments: segments}.Instance(0)
		if r.sharedPorts {
			if err := state.DrawPorts(tx, &next); err != nil {
				return nil, err
			}
		}
		old.Replacement = next.ID
		message := fmt.Sprintf("Instance %s is to take over from %s, which leaves node %s.", next.Name, old.Name, old.Node)
		return nil, errors.Join(state.Usages.Put(tx, usage), state.Instances.Create(tx, next), state.Instances.Put(tx, old),
			state.PutEvent(tx, state.InstanceEvent(next, cluster.Info, "Replacing", message)))
	}})
}

// replaceCost is how many rows a replacement changes: two instances, usage, subnet, its key, ports,
// event.
const replaceCost = 7

// successor reserves what a replacement needs.
func successor(tx store.Tx, old cluster.Instance, sharedPorts bool, now time.Time) (next cluster.Instance, usage state.UsageRow, segments []cluster.BatchSegment, err error) {
	tenant, err := state.Tenants.Get(tx, old.Tenant)
	if err != nil {
		return next, usage, nil, err
	}
	if usage, err = state.Usages.Get(tx, old.Tenant); err != nil {
		return next, usage, nil, err
	}
	if usage.Usage, err = quota.Reserve(tenant.Quota, usage.Usage, old.Spec.Requirements.Resources(), 1); err != nil {
		return next, usage, nil, err
	}
	if segments, err = state.ReserveAddresses(tx, tenant, 1, old.Subnet, now); err != nil {
		return next, usage, nil, err
	}
	// in the same subnet it takes over the ports of the old one
	if at := segments[0]; at.Subnet != old.Subnet {
		// the transaction goes on to record the refusal, so nothing else may remain
		if err = state.ClaimPorts(tx, old.Spec, old.Tenant, segments, sharedPorts); err != nil {
			return next, usage, nil, errors.Join(err, state.ReleaseAddress(tx, cluster.Instance{Subnet: at.Subnet, Addresses: []netip.Addr{cluster.HostAddress(at.Prefix, at.Range.First)}}))
		}
	}
	next = cluster.Instance{
		Name: replacementName(tx, old), Tenant: old.Tenant, Workload: old.Workload, Kind: old.Kind, Spec: old.Spec, Labels: old.Labels,
		Desired: cluster.WantActive, State: cluster.Pending, Generation: 1, Created: now, Changed: now, Replaces: old.ID,
	}
	return next, usage, segments, nil
}

var replacementSuffix = regexp.MustCompile(`-r([0-9]{1,6})$`)

// replacementName is the name of the old instance with the next free suffix: -r1, -r2 and so on.
func replacementName(r store.Reader, old cluster.Instance) string {
	stem, count := old.Name, 0
	if found := replacementSuffix.FindStringSubmatch(stem); found != nil {
		stem = stem[:len(stem)-len(found[0])]
		count, _ = strconv.Atoi(found[1]) // digits, by the expression
	}
	for {
		count++
		suffix := fmt.Sprint("-r", count)
		batch := cluster.Batch{Count: 1, Template: cluster.Instance{Tenant: old.Tenant, Name: stem[:min(len(stem), 63-len(suffix))] + suffix}}
		if state.TakenName(r, batch, state.PendingNames(r, old.Tenant)) == "" {
			return batch.Template.Name
		}
	}
}

// retireInstance makes the replacement the one that counts. The old one is stopped, or deleted at
// once if its node was lost.
func (r *Reconciler) retireInstance(view store.Reader, then cluster.Instance) {
	r.edits = append(r.edits, edit{cost: 5 + inheritCost*len(state.ExternalAddresses(view, then.ID)), apply: func(tx store.Tx) (func(), error) {
		old, err := state.Instances.Get(tx, then.ID)
		if err != nil || !unchanged(then, old) {
			return nil, nil
		}
		next, err := state.Instances.Get(tx, old.Replacement)
		if err != nil || next.State != cluster.Active || next.Desired != cluster.WantActive || next.Replaces != old.ID {
			return nil, nil
		}
		before, now := old, time.Now().UTC()
		next.Replaces, old.Retired = "", true
		reason := "instance " + next.Name + " has taken over"
		if old.Node == "" {
			old.Desired = cluster.WantDeleted
			state.Enter(&old, cluster.Deleting, reason, now)
		} else {
			old.Desired = cluster.WantStopped
			state.Enter(&old, cluster.Stopping, reason, now)
		}
		return nil, errors.Join(inheritExternalIPs(tx, old, next), state.Instances.Put(tx, next), putInstance(tx, before, old),
			state.PutEvent(tx, state.InstanceEvent(next, cluster.Info, "Replaced", fmt.Sprintf("Instance %s has taken over from %s.", next.Name, old.Name))))
	}})
}
