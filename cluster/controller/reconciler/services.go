package reconciler

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/net/balance"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// balancer is what a subnet's CNCI must know of services.
type balancer struct {
	services map[string]payload.Service // by id, without their instances
	counts   map[string]int             // by id
	members  map[string]member          // by instance
	// drains are the former members that may still get connections, with the time from which they
	// may be stopped.
	drains map[string]time.Time
}

// member is an instance of a service that runs, and is to keep running.
type member struct {
	service   string
	address   netip.Addr
	candidate bool // its health command passes, or it has none
	missing   bool
}

// clear forgets what follows from the store. Drains keep their times.
func (b *balancer) clear() {
	b.services, b.members = map[string]payload.Service{}, map[string]member{}
	b.counts = map[string]int{}
	if b.drains == nil {
		b.drains = map[string]time.Time{}
	}
}

// observeService follows the row of a service, whose subnet never changes.
func (r *Reconciler) observeService(before, s cluster.Service, deleted bool) {
	if n := r.networks[before.Subnet]; n != nil && deleted {
		delete(n.balancer.services, before.ID)
		delete(n.balancer.counts, before.ID)
		delete(n.projects.services, before.ID)
		delete(n.probes.routed, before.ID)
		delete(n.probes.services, before.ID)
		n.touch()
	}
	n := r.networks[s.Subnet]
	if n == nil || deleted {
		return
	}
	next := payload.Service{Name: s.Name, Address: s.Address, Single: s.Spec.Count == 1, Ports: state.ServicePorts(s)}
	next.Lenient = balance.Lenient(s)
	n.observeAliases(s)
	n.observeRoutes(&s)
	if !next.Equal(n.balancer.services[s.ID]) || n.balancer.counts[s.ID] != s.Spec.Count {
		n.balancer.services[s.ID], n.balancer.counts[s.ID] = next, s.Spec.Count
		n.touch()
	}
}

// observeMember follows the row of one of a subnet's instances. before is zero at a resync, when
// the CNCI may still have any instance that is on its way out.
func (r *Reconciler) observeMember(n *network, before, i cluster.Instance) {
	if i.Service == "" {
		return
	}
	b := &n.balancer
	was, known := b.members[i.ID]
	if balance.Member(i) {
		m := member{service: i.Service, address: state.IPv4Of(i.Addresses), missing: balance.MayServe(i)}
		m.candidate = !i.ChecksByCommand() || i.Check.Status == cluster.HealthPassing || m.missing && was.candidate
		if b.members[i.ID] = m; m != was {
			delete(b.drains, i.ID)
			n.touch()
		}
		return
	}
	if known {
		delete(b.members, i.ID)
		n.touch()
	}
	mayRun := i.State == cluster.Active || i.State == cluster.Stopping || i.State == cluster.Deleting
	if _, draining := b.drains[i.ID]; mayRun && !draining && (known || before.ID == "") {
		b.drains[i.ID] = time.Now().Add(r.timing.Drain)
	}
}

// forget forgets an instance whose row was deleted.
func (b *balancer) forget(instance string) {
	delete(b.members, instance)
	delete(b.drains, instance)
}

// list returns the services with their instances, in a fixed order.
func (b *balancer) list() []payload.Service {
	services, members := maps.Clone(b.services), map[string][]member{}
	for _, m := range b.members {
		members[m.service] = append(members[m.service], m)
	}
	for id, s := range services {
		for _, m := range balance.WithoutReplaced(members[id], b.counts[id], func(m member) bool { return m.missing }) {
			if m.candidate {
				s.Candidates = append(s.Candidates, m.address)
			} else {
				s.Unready = append(s.Unready, m.address)
			}
		}
		slices.SortFunc(s.Candidates, netip.Addr.Compare)
		slices.SortFunc(s.Unready, netip.Addr.Compare)
		services[id] = s
	}
	return sorting.Sorted(maps.Values(services), func(a, b payload.Service) int { return a.Address.Compare(b.Address) })
}

// tendDrains shortens the drains of instances that the serving CNCI has dropped. They linger for a
// moment: a connection that was balanced just before may not have sent its request yet, and a
// server that is stopped resets it.
func (r *Reconciler) tendDrains(n *network, now time.Time) {
	soon := now.Add(r.timing.Linger)
	for id, until := range n.balancer.drains {
		switch {
		case !now.Before(until):
			delete(n.balancer.drains, id)
		case until.After(soon) && n.applied != nil && !n.applied.balances(id) && !n.flight.balances(id):
			n.balancer.drains[id] = soon
			r.wake(id)
		}
	}
}

// balances reports whether a configuration, which may be nil, sends connections to an instance.
func (w *wanted) balances(instance string) bool {
	return w != nil && w.members[instance].service != ""
}

// drainedAt is when an instance may be stopped or deleted; zero is at once.
func (r *Reconciler) drainedAt(i cluster.Instance) time.Time {
	n := r.networks[i.Subnet]
	if n == nil || i.Service == "" {
		return noTime
	}
	if _, is := n.balancer.members[i.ID]; is { // the row is newer than what was observed
		return time.Now().Add(r.timing.Drain)
	}
	return n.balancer.drains[i.ID]
}

// publisher is the service to which a port of the CNCI's address leads; empty if there is none.
func (b *balancer) publisher(port payload.Unpublished) (name string) {
	for _, s := range b.services {
		if publishes(s.Ports, port) {
			return s.Name
		}
	}
	return ""
}

func publishes(ports []payload.EndpointPort, port payload.Unpublished) bool {
	return slices.ContainsFunc(ports, func(p payload.EndpointPort) bool {
		return !p.External && p.Published == port.Port && p.UDP == port.UDP
	})
}
