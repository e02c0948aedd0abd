package service

import (
	"maps"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// An instance that stops before its successor exists hands its quota over to its service, which
// holds it as a share until the successor is created. So neither a lowered quota nor the tenant's
// other instances can take it in between, and the tenant is charged for it all the time.

// handOver turns an instance's quota into a share that suffices for it and for its successor.
func (p *planner) handOver(m *member) {
	has, needs := m.Resources(), p.service.Current.Spec.Requirements.Resources()
	shares := map[int]cluster.Resources{m.Number: {
		CPU:       max(has.CPU, needs.CPU),
		MemoryMiB: max(has.MemoryMiB, needs.MemoryMiB),
		DiskMiB:   max(has.DiskMiB, needs.DiskMiB),
	}}
	maps.Copy(shares, p.service.Shares)
	p.service.Shares, m.Member.HandedOver = shares, true
}

// releaseShares drops the shares whose successors exist, or are no longer wanted.
func (p *planner) releaseShares() {
	if len(p.service.Shares) == 0 {
		return
	}
	shares := maps.Clone(p.service.Shares)
	maps.DeleteFunc(shares, func(number int, _ cluster.Resources) bool {
		m := p.byNumber[number]
		return m == nil && !p.wants(number) || m != nil && !m.Member.HandedOver
	})
	if p.service.Shares = shares; len(shares) == 0 {
		p.service.Shares = nil
	}
}

// chargeShare refuses to hand an instance over unless its successor can be created. It charges the
// tenant for the amount by which the share exceeds the instance's resources.
func chargeShare(tx store.Tx, env loop.Env, service cluster.Service, i cluster.Instance) error {
	if i.Ready() {
		if err := env.Site.CheckSuccessor(env.Store.Latest(), env.Overcommit, service, i); err != nil {
			return err
		}
	}
	more := service.Shares[i.Number].Sub(i.Resources())
	return state.Charge(tx, service.Tenant, cluster.Usage{CPU: more.CPU, MemoryMiB: more.MemoryMiB, DiskMiB: more.DiskMiB})
}

// giveBackShares returns to the tenant's quota the shares that a decision drops without creating
// their successors.
func giveBackShares(tx store.Tx, before cluster.Service, d decision) error {
	before.Shares = maps.Clone(before.Shares)
	for number := range d.row.Shares {
		delete(before.Shares, number)
	}
	for k := range d.steps {
		if i := &d.steps[k].after; i.ID == "" {
			delete(before.Shares, i.Number)
		}
	}
	if len(before.Shares) == 0 {
		return nil
	}
	return state.GiveBack(tx, before.Tenant, before.Reserved())
}
