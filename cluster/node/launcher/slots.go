package launcher

import (
	"context"
	"runtime"

	"github.com/ciaocloud/ciao/internal/fair"
)

// connectsPerTenant bounds one tenant's new ports in a pass of the fabric, because everybody's next
// port waits for that pass.
const connectsPerTenant = 16

// slots bound the operations that run in parallel. A tenant may use all of them while it has the
// node to itself. Otherwise it gets a share, so that another tenant's start neither queues behind
// its operations nor competes with many of them for the processors.
type slots struct {
	starts, connects, removals *fair.Slots

	total, share int            // of starts
	instances    map[string]int // by tenant; guarded by Launcher.mu
}

// newSlots returns a node's slots. starts is Config.MaxParallelStarts.
func newSlots(starts int) *slots {
	share := max(1, starts/2)
	if starts == DefaultMaxParallelStarts() { // it has a minimum that small machines cannot run at once
		share = min(share, max(2, runtime.NumCPU()))
	}
	return &slots{
		starts:    fair.NewSlots(starts, starts),
		connects:  fair.NewSlots(fair.Unlimited, fair.Unlimited),
		removals:  fair.NewSlots(fair.Unlimited, fair.Unlimited),
		total:     starts,
		share:     share,
		instances: map[string]int{},
	}
}

// count changes the number of a tenant's instances on the node. It ignores an empty tenant.
func (s *slots) count(tenant string, change int) {
	if tenant == "" {
		return
	}
	before := len(s.instances)
	if s.instances[tenant] += change; s.instances[tenant] == 0 {
		delete(s.instances, tenant)
	}
	switch after := len(s.instances); {
	case before == 1 && after == 2:
		s.setShares(s.share, connectsPerTenant, s.share)
	case before == 2 && after == 1:
		s.setShares(s.total, fair.Unlimited, fair.Unlimited)
	}
}

func (s *slots) setShares(starts, connects, removals int) {
	s.starts.SetShare(starts)
	s.connects.SetShare(connects)
	s.removals.SetShare(removals)
}

// awaitTurn waits until a job may begin. The owner releases a slot for starts, because an instance
// keeps that from its creation until it runs.
func (j *job) awaitTurn(ctx context.Context) (release func(), err error) {
	switch s := j.launcher.slots; {
	case j.operation == connect:
		return s.connects.Acquire(ctx, j.record.Tenant)
	case j.operation == remove && len(j.record.Fill) == 0: // filling a volume may take many minutes
		return s.removals.Acquire(ctx, j.record.Tenant)
	case j.operation == create, j.operation == start:
		return func() {}, j.acquire(ctx)
	}
	return func() {}, nil
}

// acquire waits for a slot for starts, unless the instance has one.
func (j *job) acquire(ctx context.Context) (err error) {
	if j.owner.slot == nil {
		j.owner.slot, err = j.launcher.slots.starts.Acquire(ctx, j.record.Tenant)
	}
	return err
}

func (o *owner) release() {
	if o.slot != nil {
		o.slot()
		o.slot = nil
	}
}
