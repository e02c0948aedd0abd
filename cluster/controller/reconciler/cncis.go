package reconciler

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

func (r *Reconciler) observeSubnet(s cluster.Subnet) {
	n := r.networks[s.ID]
	if n == nil {
		n = newNetwork(&r.dueNetworks)
		r.networks[s.ID] = n
	}
	if n.subnet.Prefix6 != s.Prefix6 || !slices.Equal(n.subnet.Links, s.Links) {
		n.touch()
	}
	n.subnet = s
	n.follow()
	n.wake()
}

func (r *Reconciler) dropNetwork(subnet string) {
	delete(r.networks, subnet)
	r.deadlines.set(subject{ofSubnet, subnet}, noTime)
	for _, known := range r.nodes {
		delete(known.told, subnet)
	}
}

// tendTenant wakes the networks of a tenant that have no CNCI or no instances.
func (r *Reconciler) tendTenant(tenant string) {
	for _, n := range r.networks {
		if n.subnet.Tenant == tenant && (n.subnet.CNCI == "" || len(n.subnet.Allocated) == 0) {
			n.wake()
		}
	}
}

// tendNetworks does what each network needs next that has changed.
func (r *Reconciler) tendNetworks(view store.Reader, now time.Time) {
	news := map[string][]payload.SubnetPaths{}
	for _, n := range r.dueNetworks.take() {
		id := n.subnet.ID
		if r.networks[id] != n { // deleted since it was queued
			continue
		}
		n.due = false
		r.deadlines.set(subject{ofSubnet, id}, noTime)
		used := len(n.subnet.Allocated) > 0
		idle := !used && len(n.finished) == 0
		if !idle {
			n.idle = noTime
		} else if n.idle.IsZero() {
			n.idle = now
		}
		switch {
		case n.subnet.CNCI == "" && used && n.needsCNCI(r.networks):
			r.createCNCI(n)
		case idle:
			r.retire(view, n, now)
		}
		for _, a := range n.agents {
			r.tendAgent(n, a, now)
			r.configure(view, n, a, now)
		}
		r.tendDrains(n, now)
		r.tendAwaits(n, now)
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

// namedNetworkIdle bounds the idle time of named networks, of which a tenant can have only a few.
const namedNetworkIdle = time.Minute

// retire removes a subnet that has been idle for long enough, its CNCI first.
func (r *Reconciler) retire(view store.Reader, n *network, now time.Time) {
	idle := r.timing.CNCIIdle
	if n.subnet.Network != "" {
		idle = min(idle, namedNetworkIdle)
	}
	until := n.idle.Add(idle)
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
		if !state.HasCNCIs(tx, id) {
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
func (r *Reconciler) configure(view store.Reader, n *network, a *agent, now time.Time) {
	reachable := a.heard || a.cnci.State == cluster.Active || a.cnci.Underlay.IsValid()
	standby := a != n.agent && a.cnci.ID != n.subnet.StandIn // a stand-in serves once it has reported
	if !r.linked || !reachable || !standby && a.cnci.Desired != cluster.WantActive {
		return
	}
	if a.flight != nil {
		due := a.flight.sent.Add(r.timing.Answer * time.Duration(min(a.flight.tries, patience)))
		switch {
		case now.Before(due):
			r.deadlines.advance(subject{ofSubnet, n.subnet.ID}, due)
			return
		case a.flight.tries < patience || a.changed.IsZero():
			r.sendConfiguration(n, a, a.flight, now)
			return
		}
		a.flight = nil
	}
	if a.changed.IsZero() && a.applied != nil {
		return
	}
	a.changed = noTime
	next := n.build(max(uint64(r.revision), a.newest+1), r.domain, r.poolRanges)
	next.body.Machines, next.body.Ingress = r.machines, r.ingress
	next.policy = n.security.policy(view, n.subnet)
	next.body.Policy = next.policy.packed
	if standby {
		next.body.Standby, next.body.Mappings, next.body.Probes = true, nil, nil
	}
	if next.equal(a.applied) {
		return
	}
	r.sendConfiguration(n, a, next, now)
}

func (r *Reconciler) sendConfiguration(n *network, a *agent, w *wanted, now time.Time) {
	w.sent = now
	w.tries++
	a.flight = w
	r.order(ssntp.Configure, a.cnci.ID, payload.Configure{CNCI: &w.body})
	r.deadlines.advance(subject{ofSubnet, n.subnet.ID}, now.Add(r.timing.Answer*time.Duration(min(w.tries, patience))))
}

// cnciState handles a CNCI's report.
func (r *Reconciler) cnciState(source string, body payload.CNCIState) {
	n := r.networks[r.cncis[source]]
	if n == nil || n.agents[source] == nil || body.CNCI != source {
		return
	}
	a := n.agents[source]
	a.expect()
	a.heard, a.newest, a.problem = true, body.Revision, state.Clip(body.Problem)
	n.wake()
	a.unclaimed = map[netip.Addr]string{}
	for _, u := range body.Unclaimed {
		a.unclaimed[u.External] = state.Clip(u.Problem)
	}
	r.tellUnpublished(n, a, body.Unpublished)
	if body.Underlay.IsValid() && body.Underlay != a.cnci.Underlay {
		r.editInstance(source, func(i *cluster.Instance) bool {
			i.Underlay = body.Underlay
			return true
		})
	}
	switch {
	case a.flight != nil && body.Revision == a.flight.body.Revision:
		a.applied, a.flight = a.flight, nil
		r.wakeScheduled(n)
	case body.Revision > a.revision(): // another controller has sent a newer one
		a.flight, a.applied = nil, nil
		a.outdate()
	case a.applied != nil && body.Revision < a.applied.body.Revision: // its agent has restarted
		a.applied = nil
		if a.flight != nil {
			a.flight.sent = noTime
		}
		a.outdate()
	case a.flight != nil && body.Connected: // it may have missed the configuration
		a.flight.sent = noTime
	case a.applied == nil && a.flight == nil:
		a.outdate()
	}
	r.probeReports(n, a, body) // after a.applied is known
	r.aliasReport(n, a, body.Resolves)
	r.edits = append(r.edits, a.enforcementReport(n.subnet, body.Enforces)...)
}

// tellUnpublished tells a tenant once of each published port that a program of the machine has.
func (r *Reconciler) tellUnpublished(n *network, a *agent, ports []payload.Unpublished) {
	told := a.unpublished
	a.unpublished = map[payload.Unpublished]bool{}
	for _, u := range ports {
		u.Problem = state.Clip(u.Problem)
		a.unpublished[u] = true
		if told[u] {
			continue
		}
		instance, service := n.publisher(u), n.balancer.publisher(u)
		message := func(target string) string {
			return fmt.Sprintf("Port %d of %s is not forwarded to %s: %s; publish another one.", u.Port, a.cnci.Underlay, target, u.Problem)
		}
		r.edits = append(r.edits, edit{cost: 1, apply: func(tx store.Tx) (func(), error) {
			if service != "" {
				return nil, state.PutEvent(tx, cluster.Event{Severity: cluster.Warning, Tenant: n.subnet.Tenant, Reason: "NotPublished", Message: message("service " + service)})
			}
			i, err := state.Instances.Get(tx, instance)
			if err != nil {
				return nil, nil // it is gone
			}
			return nil, state.PutEvent(tx, state.InstanceEvent(i, cluster.Warning, "NotPublished", message("instance "+i.Name)))
		}})
	}
}

// wakeScheduled decides again the instances of a subnet that wait for its CNCI.
func (r *Reconciler) wakeScheduled(n *network) {
	for _, id := range n.scouting.waiting.Take(n.scouting.waiting.Len()) {
		r.wake(id)
	}
	for id := range n.endpoints {
		if i, err := state.Instances.Get(r.store.Latest(), id); err == nil && i.State == cluster.Scheduled {
			r.wake(id)
		}
	}
}
