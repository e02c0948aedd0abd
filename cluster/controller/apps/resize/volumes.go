package resize

import (
	"cmp"
	"context"
	"errors"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// volumeStep captures the state of a volume whose disk must grow.
type volumeStep struct {
	task.Grow
	tenant string
	made   bool
	node   string // to ask; empty if no node has or reaches the disk

	// A VM that opens a disk in Ceph while another node grows it must be told the size again.
	instance             string
	generation, revision uint64
}

func planVolume(r store.Reader, v cluster.Volume) (step volumeStep, due bool) {
	step = volumeStep{Grow: task.Grow{Volume: v.ID, Storage: v.Storage, SizeMiB: v.SizeMiB}, tenant: v.Tenant, made: v.Made, revision: v.Revision}
	if !v.Growing || v.State != cluster.VolumeAvailable && v.State != cluster.VolumeAttached {
		return step, false
	}
	i, _ := state.RunningUser(r, v, "")
	if v.Instance != "" {
		i, _ = state.Instances.Get(r, cmp.Or(i.ID, v.Instance))
	}
	step.instance, step.generation, step.node = i.ID, i.Generation, v.Node
	mayRun := state.MayRun(i)
	switch {
	case state.VolumeActivities(r, v).Delays(state.OpGrow), state.InstanceActivities(r, i).Delays(state.OpResize):
		return step, false
	case mayRun && !v.Made: // its start command has the old size, and may still create the disk
		return step, false
	case mayRun:
		step.node = cmp.Or(v.Node, i.Node)
	case v.Shared():
		step.node = subject.ChooseNode(r, cluster.FeatureResize, []cluster.Volume{v})
	}
	return step, true
}

// current returns a step's volume, unless its state has changed since.
func (s volumeStep) current(r store.Reader) (cluster.Volume, bool) {
	v, err := state.Volumes.Get(r, s.Volume)
	now, due := planVolume(r, v)
	return v, err == nil && due && now == s
}

func (r resizer) grow(ctx context.Context, step volumeStep) error {
	if _, ok := step.current(r.Store.Latest()); !ok {
		return nil
	}
	explain := func(tx store.Tx, reason string) error {
		v, ok := step.current(tx)
		if reason = "cannot grow yet: " + reason; !ok || v.Reason == reason {
			return nil
		}
		v.Reason = reason
		return state.Volumes.Put(tx, v)
	}
	var failure error
	switch {
	case step.node != "":
		_, failure = r.calls.Run(ctx, loop.Call{
			Node:    step.node,
			Request: task.Request{Key: step.Volume, Tenant: step.tenant, Grow: &step.Grow},
			Note:    waiting(explain),
		})
	case step.made:
		failure = errors.New("no connected node can reach Ceph and grow it; see `ciao list nodes` (operator)")
	}
	if errors.Is(failure, cluster.ErrNotFound) && !step.made { // it will be created with its new size
		failure = nil
	}
	_, err := r.Store.Update(ctx, func(tx store.Tx) error {
		v, ok := step.current(tx)
		switch {
		case !ok:
			return nil
		case failure != nil:
			return explain(tx, state.Clip(failure.Error()))
		}
		v.Growing, v.Reason = false, ""
		return errors.Join(state.Volumes.Put(tx, v), state.PutEvent(tx, state.GrownEvent(v)))
	})
	return errors.Join(failure, err)
}
