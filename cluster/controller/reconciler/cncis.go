package reconciler

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/payload"
	"github.com/ciaocloud/ciao/cluster/store"
	"github.com/ciaocloud/ciao/ssntp"
)

func (r *Reconciler) observeSubnet(s cluster.Subnet) {
	n := r.networks[s.ID]
	if n == nil {
		n = newNetwork()
		r.networks[s.ID] = n
	}
	if n.subnet.Prefix6 != s.Prefix6 {
		n.touch()
	}
	n.subnet = s
	n.due = true
}

func (r *Reconciler) dropNetwork(subnet string) {
	delete(r.networks, subnet)
	r.deadlines.set(subject{ofSubnet, subnet}, noTime)
	for _, known := range r.nodes {
		delete(known.told, subnet)
	}
}

// tendTenant removes the networks of a deleted tenant without waiting for the idle time.
func (r *Reconciler) tendTenant(tenant string) {
	for _, n := range r.networks {
		if n.subnet.Tenant == tenant {
			n.due = true
		}
	}
}

// tendNetworks does what each network needs next that has changed.
func (r *Reconciler) tendNetworks(view store.Reader, now time.Time) {
	news := map[string][]payload.SubnetPaths{}
	for id, n := range r.networks {
		if !n.due {
			continue
		}
		n.due = false
		r.deadlines.set(subject{ofSubnet, id}, noTime)
		used := len(n.subnet.Allocated) > 0
		if used {
			n.idle = noTime
		} else if n.idle.IsZero() {
			n.idle = now
		}
		switch {
		case n.subnet.CNCI == "" && used:
			r.createCNCI(n)
		case !used:
			r.retire(view, n, now)
		}
		r.configure(n, now)
		r.tendExternalIPs(n)
		r.newPaths(view, n, news)
	}
	if r.linked {
		clear(r.doubted)
	}
	r.tellPaths(news)
}

// createCNCI creates the CNCI of a subnet, an instance like any other.
func (r *Reconciler) createCNCI(n *network) {
	id := n.subnet.ID
	r.edits = append(r.edits, edit{cost: 4, apply: func(tx store.Tx) (func(), error) {
		subnet, err := state.Subnets.Get(tx, id)
		if err != nil || subnet.CNCI != "" || len(subnet.Allocated) == 0 {
			return nil, nil
		}
		cnci := state.NewCNCI(subnet, time.Now().UTC())
		subnet.CNCI = cnci.ID
		return nil, errors.Join(state.Instances.Create(tx, cnci), state.Subnets.Put(tx, subnet))
	}})
}

// retire removes a subnet that has been idle for long enough, its CNCI first.
func (r *Reconciler) retire(view store.Reader, n *network, now time.Time) {
	until := n.idle.Add(r.timing.CNCIIdle)
	if state.Tenants.Has(view, n.subnet.Tenant) && now.Before(until) {
		r.deadlines.set(subject{ofSubnet, n.subnet.ID}, until)
		return
	}
	id := n.subnet.ID
	r.edits = append(r.edits, edit{cost: 4, apply: func(tx store.Tx) (func(), error) {
		subnet, err := state.Subnets.Get(tx, id)
		if err != nil || len(subnet.Allocated) > 0 {
			return nil, nil
		}
		if subnet.CNCI == "" {
			return nil, state.RemoveSubnet(tx, subnet)
		}
		cnci, err := state.Instances.Get(tx, subnet.CNCI)
		if err != nil || cnci.Desired == cluster.WantDeleted {
			return nil, nil
		}
		state.WantDeleted(&cnci, time.Now().UTC())
		return nil, state.Instances.Put(tx, cnci)
	}})
}

// patience is after how many attempts an unanswered configuration is replaced by the newest one.
const patience = 4

// configure sends a CNCI its newest configuration, one at a time, and repeats it until the CNCI
// reports that it is applied.
func (r *Reconciler) configure(n *network, now time.Time) {
	reachable := n.heard || n.cnci.State == cluster.Active || n.cnci.Underlay.IsValid()
	if n.cnci.ID == "" || n.cnci.Desired != cluster.WantActive || !r.linked || !reachable {
		return
	}
	if n.flight != nil {
		due := n.flight.sent.Add(r.timing.Answer * time.Duration(min(n.flight.tries, patience)))
		switch {
		case now.Before(due):
			r.deadlines.set(subject{ofSubnet, n.subnet.ID}, due)
			return
		case n.flight.tries < patience || n.changed.IsZero():
			r.sendConfiguration(n, n.flight, now)
			return
		}
		n.flight = nil
	}
	if n.changed.IsZero() && n.applied != nil {
		return
	}
	n.changed = noTime
	next := n.build(uint64(r.revision), r.domain, r.poolRanges)
	next.body.Machines = r.machines
	if next.equal(n.applied) {
		return
	}
	r.sendConfiguration(n, next, now)
}

func (r *Reconciler) sendConfiguration(n *network, w *wanted, now time.Time) {
	w.sent = now
	w.tries++
	n.flight = w
	r.order(ssntp.Configure, n.cnci.ID, payload.Configure{CNCI: &w.body})
	r.deadlines.set(subject{ofSubnet, n.subnet.ID}, now.Add(r.timing.Answer*time.Duration(min(w.tries, patience))))
}

// cnciState handles a CNCI's report.
func (r *Reconciler) cnciState(source string, body payload.CNCIState) {
	n := r.networks[r.cncis[source]]
	if n == nil || n.cnci.ID != source || body.CNCI != source {
		return
	}
	n.heard, n.newest, n.problem, n.due = true, body.Revision, state.Clip(body.Problem), true
	n.unclaimed = map[netip.Addr]string{}
	for _, u := range body.Unclaimed {
		n.unclaimed[u.External] = state.Clip(u.Problem)
	}
	r.tellUnpublished(n, body.Unpublished)
	if body.Underlay.IsValid() && body.Underlay != n.cnci.Underlay {
		r.editInstance(source, func(i *cluster.Instance) bool {
			i.Underlay = body.Underlay
			return true
		})
	}
	switch {
	case n.flight != nil && body.Revision == n.flight.body.Revision:
		n.applied, n.flight = n.flight, nil
		r.wakeScheduled(n)
	case body.Revision > n.revision(): // another controller has sent a newer one
		n.flight, n.applied = nil, nil
		n.touch()
	case n.applied != nil && body.Revision < n.applied.body.Revision: // its agent has restarted
		n.applied = nil
		if n.flight != nil {
			n.flight.sent = noTime
		}
		n.touch()
	case n.flight != nil && body.Connected: // it may have missed the configuration
		n.flight.sent = noTime
	case n.applied == nil && n.flight == nil:
		n.touch()
	}
}

// tellUnpublished tells a tenant once of each published port that a program of the machine has.
func (r *Reconciler) tellUnpublished(n *network, ports []payload.Unpublished) {
	told := n.unpublished
	n.unpublished = map[payload.Unpublished]bool{}
	for _, u := range ports {
		u.Problem = state.Clip(u.Problem)
		n.unpublished[u] = true
		instance := n.publisher(u)
		if told[u] || instance == "" {
			continue
		}
		r.edits = append(r.edits, edit{cost: 1, apply: func(tx store.Tx) (func(), error) {
			i, err := state.Instances.Get(tx, instance)
			if err != nil {
				return nil, nil // it is gone
			}
			message := fmt.Sprintf("Port %d of %s is not forwarded to instance %s: %s; publish another one.", u.Port, n.cnci.Underlay, i.Name, u.Problem)
			return nil, state.PutEvent(tx, state.InstanceEvent(i, cluster.Warning, "NotPublished", message))
		}})
	}
}

// wakeScheduled decides again the instances of a subnet that wait for its CNCI.
func (r *Reconciler) wakeScheduled(n *network) {
	for id := range n.endpoints {
		if i, err := state.Instances.Get(r.store.Latest(), id); err == nil && i.State == cluster.Scheduled {
			r.dirty[id] = true
		}
	}
}
