package resize

import (
	"context"
	"errors"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/state/quota"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// instanceStep captures the state of an instance whose Resize needs work.
type instanceStep struct {
	task.Resize
	tenant string
	node   string // to ask; empty if there is nothing to ask
	state  cluster.State
}

func planInstance(r store.Reader, i cluster.Instance) (step instanceStep, due bool) {
	if i.Resize == nil {
		return step, false
	}
	step = instanceStep{tenant: i.Tenant, state: i.State}
	step.Resize = task.Resize{Instance: i.ID, Generation: i.Generation, From: i.Resize.From, To: i.Spec.Requirements.Size()}
	if !i.Resize.Pending() {
		return step, true
	}
	step.node = i.Node
	leavesNode := i.State == cluster.Deleting || i.State == cluster.Pending && i.Node != ""
	return step, !leavesNode && !state.InstanceActivities(r, i).Delays(state.OpResize)
}

// current returns a step's instance, unless its state has changed since.
func (s instanceStep) current(r store.Reader) (cluster.Instance, bool) {
	i, err := state.Instances.Get(r, s.Instance)
	now, due := planInstance(r, i)
	return i, err == nil && due && now == s
}

func (r resizer) resize(ctx context.Context, step instanceStep) error {
	i, ok := step.current(r.Store.Latest())
	if !ok {
		return nil
	}
	explain := func(tx store.Tx, reason string) error {
		i, ok := step.current(tx)
		if !ok || i.Resize.Reason == reason {
			return nil
		}
		i.Resize = new(*i.Resize)
		i.Resize.Reason = reason
		return state.Instances.Put(tx, i)
	}
	var result task.Result
	var failure error
	if step.node != "" {
		request := step.Resize
		tenant, _ := state.Tenants.Get(r.Store.Latest(), i.Tenant)
		request.To = quota.Cap(tenant.Quota, i.Spec).Requirements.Size()
		result, failure = r.calls.Run(ctx, loop.Call{
			Node:    step.node,
			Request: task.Request{Key: i.ID, Tenant: i.Tenant, Resize: &request},
			Note:    waiting(explain),
		})
	}
	if errors.Is(failure, cluster.ErrNotFound) && state.Ended(step.state) { // it gets the new size at its next start
		failure = nil
	}
	if errors.Is(failure, loop.ErrNodeLost) {
		result.Refusal, failure = "its node is lost", nil
	}
	_, err := r.Store.Update(ctx, func(tx store.Tx) error {
		before, ok := step.current(tx)
		switch {
		case !ok:
			return nil
		case failure != nil:
			return explain(tx, state.Clip(failure.Error()))
		}
		after, event := settle(before, result)
		return errors.Join(state.Instances.Update(tx, after), state.PutEvent(tx, event))
	})
	return errors.Join(failure, err)
}

// waiting records why a call is blocked.
func waiting(explain func(store.Tx, string) error) func(store.Tx, loop.Status) error {
	return func(tx store.Tx, status loop.Status) error {
		if status.Reason == "" {
			return nil
		}
		return explain(tx, status.Reason)
	}
}

// settle applies the node's answer to an instance, and releases the reservation that it no longer
// needs. It never raises the reservation, so no quota can refuse it.
func settle(i cluster.Instance, answer task.Result) (_ cluster.Instance, event cluster.Event) {
	before, held := *i.Resize, i.Resources()
	after := cluster.Resize{Generation: i.Generation}
	if before.Generation == i.Generation {
		after.Running, after.Reason = before.Running, before.Reason
	}
	switch {
	case !before.Pending():
	case answer.Refusal != "":
		i.Spec.Requirements, after.Reason = i.Spec.Requirements.WithSize(before.From), state.Clip(answer.Refusal)
		event = state.InstanceEvent(i, cluster.Warning, "NotResized", fmt.Sprintf("Instance %s was not resized: %s", i.Name, after.Reason))
	default:
		after.Running, after.Reason = cluster.Resources{CPU: min(answer.Running.CPU, held.CPU), MemoryMiB: min(answer.Running.MemoryMiB, held.MemoryMiB)}, ""
	}
	size := i.Spec.Requirements
	if i.Kind != cluster.KindVM || state.Ended(i.State) || i.Node == "" || after.Running == (cluster.Resources{CPU: size.VCPUs, MemoryMiB: size.MemoryMiB}) {
		after.Running = cluster.Resources{}
	}
	if before.Pending() && answer.Refusal == "" {
		message := fmt.Sprintf("Instance %s was resized to %s vCPUs, %d MiB of memory and %d MiB of disk", i.Name, size.VCPUs, size.MemoryMiB, size.DiskMiB)
		if after.Running != (cluster.Resources{}) {
			message += "; it gets the vCPUs and memory at its next start"
		}
		event = state.InstanceEvent(i, cluster.Info, "Resized", message+".")
	}
	if i.Resize = &after; after == (cluster.Resize{Generation: i.Generation}) {
		i.Resize = nil
	}
	return i, event
}
