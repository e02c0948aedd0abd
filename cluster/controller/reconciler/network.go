package reconciler

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// network is what the reconciler knows of one subnet and its CNCI.
type network struct {
	subnet    cluster.Subnet
	*agent                      // of the CNCI that serves; empty without one
	agents    map[string]*agent // of all its CNCIs, by id
	endpoints map[string]payload.Endpoint
	at        map[string]string // instance → node; empty: none yet
	// node → number of instances; those without a node are under the empty key
	nodes map[string]int
	// finished instances of jobs; they have no address, but keep the CNCI and so its address
	finished map[string]bool
	paths    paths
	probes   probes
	scouting scouting

	external map[netip.Addr]cluster.ExternalIP
	balancer balancer
	projects projects
	security security

	due   bool // queued for the next pass
	queue *dueNetworks
	idle  time.Time // when the last address was released; zero while any is in use
}

// wanted is one configuration of a CNCI.
type wanted struct {
	body      payload.CNCI
	endpoints map[string]bool         // by instance
	members   map[string]member       // of services, by instance
	aliasesAt map[netip.Addr][]string // cache of aliases
	policy    policy
	sent      time.Time
	tries     int
}

// dueNetworks is the queue of networks to reconcile in the next pass.
type dueNetworks []*network

func (d *dueNetworks) take() (taken dueNetworks) {
	taken, *d = *d, nil
	return taken
}

func newNetwork(queue *dueNetworks) *network {
	n := &network{agent: &agent{}, agents: map[string]*agent{}, queue: queue}
	n.clear()
	return n
}

// wake queues the network for reconciliation.
func (n *network) wake() {
	if !n.due {
		n.due = true
		*n.queue = append(*n.queue, n)
	}
}

// clear forgets what follows from the store.
func (n *network) clear() {
	n.endpoints, n.at, n.nodes = map[string]payload.Endpoint{}, map[string]string{}, map[string]int{}
	n.external, n.finished = map[netip.Addr]cluster.ExternalIP{}, map[string]bool{}
	n.balancer.clear()
	n.projects.clear()
	n.security = security{}
	n.probes.wanted, n.probes.routed, n.probes.services = map[string]probed{}, map[string]routedPorts{}, map[string]*cluster.Service{}
	n.touch()
}

// touch notes that the configuration may have changed.
func (n *network) touch() {
	n.wake()
	n.paths.stale = true
	for _, a := range n.agents {
		a.outdate()
	}
}

// join adds an instance, or notes its new node or ports.
func (n *network) join(i cluster.Instance) {
	node, known := n.at[i.ID]
	ports := state.EndpointPorts(i, n.subnet.Prefix)
	if known && node == i.Node && slices.Equal(ports, n.endpoints[i.ID].Ports) {
		return
	}
	if known {
		n.depart(node)
	}
	n.at[i.ID] = i.Node
	n.nodes[i.Node]++
	n.endpoints[i.ID] = payload.Endpoint{
		Instance:  i.ID,
		Name:      cmp.Or(i.DNSName, i.Name),
		MAC:       i.MAC,
		Addresses: i.Addresses,
		LoginPort: state.LoginPort(i, n.subnet.Prefix),
		Ports:     ports,
	}
	n.touch()
}

func (n *network) leave(id string) {
	if n.finished[id] {
		delete(n.finished, id)
		n.wake()
	}
	node, known := n.at[id]
	if !known {
		return
	}
	n.depart(node)
	delete(n.at, id)
	delete(n.endpoints, id)
	n.balancer.forget(id)
	delete(n.projects.instances, id)
	n.security.forget(id)
	delete(n.probes.wanted, id)
	n.touch()
}

func (n *network) depart(node string) {
	if n.nodes[node]--; n.nodes[node] <= 0 {
		delete(n.nodes, node)
	}
}

// has reports whether a node has the subnet: for an instance, the CNCI or the ingress.
func (n *network) has(node string) bool {
	return n.nodes[node] > 0 || n.hosts(node) || n.links(node)
}

// sites are the nodes that have the subnet.
func (n *network) sites() []string {
	sites := n.withLinks(slices.Collect(maps.Keys(n.nodes)))
	for _, a := range n.agents {
		if !slices.Contains(sites, a.cnci.Node) {
			sites = append(sites, a.cnci.Node)
		}
	}
	return slices.DeleteFunc(sites, func(node string) bool { return node == "" })
}

// publisher is the instance to which a port of the CNCI's address leads.
func (n *network) publisher(port payload.Unpublished) string {
	for id, host := range n.endpoints {
		if !port.UDP && host.LoginPort == port.Port || publishes(host.Ports, port) {
			return id
		}
	}
	return ""
}

// serves reports whether the CNCI has applied an instance.
func (n *network) serves(instance string) bool {
	return n.applied != nil && !n.applied.body.Standby && n.cnci.Underlay.IsValid() && n.applied.endpoints[instance]
}

// trouble tells the user why the network is not ready.
func (n *network) trouble() string {
	switch {
	case n.cnci.ID == "":
		return "it has no CNCI yet"
	case n.subnet.Outage != "":
		return n.subnet.Outage
	case n.cnci.Reason != "":
		return "its CNCI is " + string(n.cnci.State) + ": " + n.cnci.Reason
	case n.cnci.State != cluster.Active:
		return "its CNCI is " + string(n.cnci.State)
	case n.problem != "":
		return "its CNCI reports: " + n.problem
	case !n.heard:
		return "the agent of its CNCI has not reported"
	}
	return "its CNCI has not yet applied the instance's entry"
}

// build makes the configuration that the CNCI should have now.
func (n *network) build(revision uint64, domain string, lent []netip.Prefix) *wanted {
	w := &wanted{endpoints: map[string]bool{}, members: maps.Clone(n.balancer.members)}
	w.body = payload.CNCI{
		Revision: revision, Subnet: n.subnet.ID, Tenant: n.subnet.Tenant, Key: n.subnet.Key,
		Prefix: n.subnet.Prefix, Gateway: n.subnet.Gateway,
		Prefix6: n.subnet.Prefix6, Gateway6: n.subnet.Gateway6, Domain: domain,
		Probes: n.doubtDead(n.probes.list()), ProbeEpoch: n.probes.epoch,
		Mappings: n.mappings(), Lent: lent, Services: n.balancer.list(), Projects: n.projects.list(), Forwarders: n.forwarders(),
	}
	taken := map[payload.Unpublished]bool{}
	for _, id := range slices.Sorted(maps.Keys(n.endpoints)) {
		w.endpoints[id] = true
		endpoint := n.endpoints[id]
		// Two can have one port if no block of ports was left, and a CNCI would refuse everything.
		endpoint.Ports = slices.DeleteFunc(slices.Clone(endpoint.Ports), func(p payload.EndpointPort) bool {
			port := payload.Unpublished{Port: p.Published, UDP: p.UDP}
			twice := taken[port] && !p.External
			taken[port] = taken[port] || !p.External
			return twice
		})
		w.body.Endpoints = append(w.body.Endpoints, endpoint)
	}
	return w
}

// equal reports whether two configurations differ only in their revisions. An endpoint keeps its
// name and addresses, but can change its ports.
func (w *wanted) equal(o *wanted) bool {
	return o != nil && w.body.Standby == o.body.Standby && sameProbes(w.body, o.body) && w.body.Prefix6 == o.body.Prefix6 && maps.Equal(w.endpoints, o.endpoints) &&
		slices.Equal(w.body.Mappings, o.body.Mappings) && slices.Equal(w.body.Lent, o.body.Lent) && slices.Equal(w.body.Machines, o.body.Machines) &&
		slices.EqualFunc(w.body.Services, o.body.Services, payload.Service.Equal) && slices.EqualFunc(w.body.Projects, o.body.Projects, payload.Project.Equal) &&
		slices.Equal(w.body.Forwarders, o.body.Forwarders) &&
		slices.Equal(w.body.Ingress, o.body.Ingress) && w.body.Policy.Equal(o.body.Policy) && w.policy.sameRules(o.policy) &&
		slices.EqualFunc(w.body.Endpoints, o.body.Endpoints, func(a, b payload.Endpoint) bool { return slices.Equal(a.Ports, b.Ports) })
}
