package drain

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/fair"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Run is the loop.
func Run(ctx context.Context, env loop.Env) error {
	round := func(ctx context.Context) (never time.Time, err error) {
		for _, id := range candidates(env.Store.Latest()) {
			err = errors.Join(err, cluster.Wrap(advance(ctx, env, id), "replace instance %s", id))
		}
		return never, err
	}
	// an evacuation must finish on a full disk, too
	return loop.Follow(store.MakingRoom(ctx), env, round, state.Instances, state.Nodes, state.Volumes, state.Moves, state.Grants)
}

// candidates are the ids of the instances that may need a step. Their tenants take turns.
func candidates(r store.Reader) []string {
	tenants := map[string]string{} // by instance
	for i := range state.InReplacement(r) {
		tenants[i.ID] = i.Tenant
		if i.Replaces != "" {
			tenants[i.Replaces] = i.Tenant
		}
	}
	for node := range state.EvacuatedNodes(r) {
		for i := range state.Instances.By(r, state.ByNode, node.ID) {
			if state.StartsFirst(i) {
				tenants[i.ID] = i.Tenant
			}
		}
	}
	return fair.Interleave(tenants)
}

// observe reads the situation of an instance; false if it is gone.
func observe(r store.Reader, env loop.Env, id string) (situation, bool) {
	self := memberOf(r, id)
	if self == nil {
		return situation{}, false
	}
	s := situation{member: *self}
	if s.Replaces != "" {
		s.original = memberOf(r, s.Replaces)
	}
	if next, ok := state.Successor(r, s.Instance); ok {
		s.replacement = &next
	} else if s.node.Evacuated {
		s.stays = state.NoOtherNode(r, env.Overcommit, s.Instance) != ""
	}
	return s, true
}

func memberOf(r store.Reader, id string) *member {
	i, err := state.Instances.Get(r, id)
	if err != nil {
		return nil
	}
	m := &member{Instance: i}
	if i.Node != "" {
		m.node, _ = state.Nodes.Get(r, i.Node)
	}
	for range state.Volumes.By(r, state.ByInstance, id) {
		m.hasVolumes = true
	}
	return m
}

// advance takes the next step of an instance. It plans inside the transaction, so a plan is never
// out of date.
func advance(ctx context.Context, env loop.Env, id string) error {
	var refusal error
	change := func(admit func(store.Tx, cluster.Instance) error) error {
		_, err := env.Store.Update(ctx, func(tx store.Tx) error {
			s, ok := observe(tx, env, id)
			if !ok {
				return nil
			}
			switch plan(s) {
			case replace:
				return admit(tx, s.Instance)
			case retire:
				return handOver(tx, s.Instance, *s.replacement)
			case dismiss:
				state.WantDeleted(&s.Instance, time.Now().UTC())
				return state.Instances.Put(tx, s.Instance)
			}
			return nil
		})
		return err
	}
	err := change(func(tx store.Tx, original cluster.Instance) error {
		refusal = admit(tx, env.Site, original)
		return refusal
	})
	if err == nil || refusal == nil && !errors.Is(err, store.ErrTooLarge) {
		return err
	}
	return change(func(tx store.Tx, original cluster.Instance) error { return stopFirst(tx, original, err) })
}

// admit creates the replacement of an instance.
func admit(tx store.Tx, site state.Site, original cluster.Instance) error {
	template, err := site.Replacement(tx, original, nextName(tx, original))
	if err != nil {
		return err
	}
	batch, err := state.Admit(tx, template)
	if err != nil {
		return err
	}
	if _, err := state.Unfold(tx, batch.ID, site.SharedPorts); err != nil {
		return err
	}
	original.Replacement = batch.InstanceID(0)
	return state.Instances.Put(tx, original)
}

// stopFirst has an instance move as with drain: stop-first, and tells its tenant why.
func stopFirst(tx store.Tx, i cluster.Instance, refusal error) error {
	event := state.InstanceEvent(i, cluster.Warning, "NotReplaced", "Instance "+i.Name+" stops before it starts elsewhere: "+refusal.Error())
	reason := fmt.Sprintf("node %s is being evacuated, and no replacement can be started: %v", i.Node, refusal)
	state.Enter(&i, cluster.Stopping, state.Clip(reason), time.Now().UTC())
	return errors.Join(state.Instances.Put(tx, i), state.PutEvent(tx, event))
}

var nameSuffix = lazyregexp.New(`-r([0-9]{1,6})$`)

// nextName is the name of the original with the next free suffix: -r1, -r2 and so on.
func nextName(r store.Reader, original cluster.Instance) string {
	stem, count := original.Name, 0
	if found := nameSuffix.FindStringSubmatch(stem); found != nil {
		stem = stem[:len(stem)-len(found[0])]
		count, _ = strconv.Atoi(found[1]) // digits, by the expression
	}
	pending := state.PendingNames(r, original.Tenant)
	for {
		count++
		suffix := fmt.Sprint("-r", count)
		name := stem[:min(len(stem), 63-len(suffix))] + suffix
		batch := cluster.Batch{Count: 1, Template: cluster.Instance{Tenant: original.Tenant, Name: name}}
		if state.TakenName(r, batch, pending) == "" {
			return name
		}
	}
}

// handOver makes the replacement the one that counts. The original is stopped, or deleted at once
// if its node was lost.
func handOver(tx store.Tx, original, next cluster.Instance) error {
	discarded := state.DiscardEvent(original, "its replacement has taken over")
	next.Replaces, original.Retired = "", true
	reason, now := "instance "+next.Name+" has taken over", time.Now().UTC()
	if original.Node == "" {
		original.Desired = cluster.WantDeleted
		state.Enter(&original, cluster.Deleting, reason, now)
	} else {
		original.Desired = cluster.WantStopped
		state.Enter(&original, cluster.Stopping, reason, now)
	}
	message := fmt.Sprintf("Instance %s has taken over from %s.", next.Name, original.Name)
	return errors.Join(
		// conflicts with attaching an external IP or a volume to the original at the same time
		state.SerializeTenant(tx, original.Tenant),
		inheritExternalIPs(tx, original, next),
		state.Instances.Put(tx, next),
		state.Instances.Put(tx, original),
		state.PutEvent(tx, state.InstanceEvent(next, cluster.Info, "Replaced", message)),
		state.PutEvent(tx, discarded))
}

// inheritExternalIPs gives the external IPs of an instance to its replacement. In the same subnet
// the CNCI changes the mapping in one step. Another subnet has another CNCI, and two must not map
// one address: so the external IP stays unmapping until the first CNCI has released it, with the
// new instance already recorded (state.MovesOn).
func inheritExternalIPs(tx store.Tx, original, next cluster.Instance) (err error) {
	for row := range state.ExternalIPs.By(tx, state.ByInstance, original.ID) {
		if !row.Attached() {
			continue // its tenant has detached it
		}
		row.Instance, row.State, row.Reason = next.ID, cluster.ExternalMapping, ""
		if row.Subnet != next.Subnet {
			row.State = cluster.ExternalUnmapping
		}
		err = errors.Join(err, state.ExternalIPs.Put(tx, row))
	}
	return err
}
