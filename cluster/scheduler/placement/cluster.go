package placement

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

var none cluster.Resources

// Config says how a Cluster decides.
type Config struct {
	Overcommit cluster.Overcommit
	Policy     Policy // for requests that name none; nil is FirstFit
	// Reservation is how long a decision counts until a node reports the instance.
	Reservation time.Duration
	// SampleLife is how long a node's measured load counts.
	SampleLife time.Duration
	// Settled is when every running node should have connected. Until then no refusal is called
	// permanent.
	Settled time.Time
}

// Cluster is what the scheduler knows of the nodes.
type Cluster struct {
	config   Config
	nodes    []*node
	position map[string]int  // of nodes, by id
	home     map[string]home // by instance
	known    int             // number of nodes with a complete inventory
	// The node that each policy chose last. Policies share no cursor, so that a workload's own
	// policy does not disturb the order in which the others are placed.
	last     map[cluster.PlacementPolicy]int
	turns    turns         // the cursors of RoundRobin
	expiring []reservation // oldest first; ended ones are skipped
	memo     memo
	// reused from request to request, which saves their allocation
	nodeView Nodes
	request  payload.PlacementRequest
}

// home is the node with an instance's newest generation.
type home struct {
	position int
	why      string // explanation, if this scheduler chose the node
}

type reservation struct {
	position int
	instance string
	until    time.Time
}

// New returns a Cluster without nodes.
func New(config Config) *Cluster {
	if config.Policy == nil {
		config.Policy = FirstFit{}
	}
	return &Cluster{config: config, position: map[string]int{}, home: map[string]home{}, last: map[cluster.PlacementPolicy]int{}}
}

// Connected records a node's new session and the roles of its certificate. The node gets nothing
// until its inventory is complete.
func (c *Cluster) Connected(id string, allowed []cluster.NodeRole) {
	n := c.node(id)
	n.state, n.allowed = cluster.NodeFull, bits(allowed, roleBits)
	c.setKnown(n, false)
}

// Disconnected notes that a node's session has ended.
func (c *Cluster) Disconnected(id string) {
	n := c.node(id)
	n.state, n.sample = cluster.NodeMissing, sample{}
	c.setKnown(n, false)
}

func (c *Cluster) setKnown(n *node, known bool) {
	switch {
	case known && !n.known:
		c.known++
	case !known && n.known:
		c.known--
	}
	n.known = known
	c.memo.forget(n)
}

// Inventory replaces everything that the node reported before. Reservations for other instances
// stay.
func (c *Cluster) Inventory(id string, state cluster.NodeState, status payload.NodeStatus, reports []payload.InstanceReport) {
	n := c.node(id)
	for instance, before := range n.holds {
		if h := before; h.reported {
			h.reported, h.resources, h.current = false, none, 0
			c.set(n, instance, before, h, "")
		}
	}
	for _, report := range reports {
		c.Report(id, report)
	}
	c.setKnown(n, true)
	c.Status(id, state, status)
}

// Status records a Ready, Full or Maintenance.
func (c *Cluster) Status(id string, state cluster.NodeState, status payload.NodeStatus) {
	n := c.node(id)
	n.state, n.hostname, n.labels = state, status.Hostname, status.Labels
	n.roles = bits(status.Roles, roleBits) & n.allowed
	n.kinds, n.architecture = bits(status.Kinds, kindBits), status.Architecture
	n.storages, n.features, n.shortOfSpace = status.Storages, status.Features, status.ShortOfSpace
	n.limit = c.config.Overcommit.Of(status.Capacity)
	c.memo.forget(n)
}

// Report records a node's report on one instance, and ends the reservation that it answers.
func (c *Cluster) Report(id string, report payload.InstanceReport) {
	n := c.node(id)
	before := n.holds[report.Instance]
	h := before
	h.reported = report.State != cluster.Gone && report.State != cluster.Failed
	h.resources, h.current = nonNegative(report.Resources), report.Generation
	// the report on an ended instance does not name the group of a newer generation's reservation
	if report.Spread != "" {
		h.group = group{report.Tenant, report.Spread}
	}
	if !h.until.IsZero() && report.Generation >= h.requested {
		h = h.unreserved()
	}
	c.set(n, report.Instance, before, h, "")
}

// Expire ends the reservations whose deadline has passed. Place does that, too.
func (c *Cluster) Expire(now time.Time) {
	done := 0
	for ; done < len(c.expiring) && !c.expiring[done].until.After(now); done++ {
		r := c.expiring[done]
		n := c.nodes[r.position]
		if n.reservations == 0 { // the usual case, which saves a cache miss
			continue
		}
		if h, held := n.holds[r.instance]; held && h.until.Equal(r.until) {
			c.set(n, r.instance, h, h.unreserved(), "")
		}
	}
	c.expiring = c.expiring[done:]
}

// node finds a node, or adds it.
func (c *Cluster) node(id string) *node {
	position, found := c.position[id]
	if !found {
		position = len(c.nodes)
		c.position[id] = position
		c.nodes = append(c.nodes, &node{id: id, position: position, state: cluster.NodeMissing, holds: map[string]hold{}, members: map[group]int{}})
	}
	return c.nodes[position]
}

// set changes a hold from before to h, and keeps home at the node with the instance's newest
// generation. why explains a new decision, and is otherwise empty.
func (c *Cluster) set(n *node, instance string, before, h hold, why string) {
	n.set(instance, before, h)
	c.memo.update(n)
	at, found := c.home[instance]
	switch {
	case found && at.position == n.position:
		if h.empty() {
			delete(c.home, instance)
		} else if why != "" {
			c.home[instance] = home{n.position, why}
		}
	case !h.empty() && (!found || c.nodes[at.position].holds[instance].newest() <= h.newest()):
		c.home[instance] = home{n.position, why}
	}
}

func nonNegative(r cluster.Resources) cluster.Resources {
	return cluster.Resources{CPU: max(0, r.CPU), MemoryMiB: max(0, r.MemoryMiB), DiskMiB: max(0, r.DiskMiB)}
}
