package placement

import (
	"iter"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// Move asks whether instances that must share a node could run on another one. It applies the
// scheduler's filters to nodes as the controller stores them. Nodes count as empty, because an
// instance can wait for room.
type Move struct {
	Requests   []payload.PlacementRequest
	Overcommit cluster.Overcommit
	// Nodes are all nodes of the cluster.
	Nodes iter.Seq[cluster.Node]
	// Crowded reports whether a node has another instance of the spread group of Requests[i].
	Crowded func(i int, node string) bool

	candidates []candidate // for each request; kept, because a host name costs a pass over all nodes
}

// Obstacle says in a few words why a node cannot take the instances; it is empty if the node can.
func (m *Move) Obstacle(stored cluster.Node) string {
	if stored.Evacuated || stored.State != cluster.NodeReady && stored.State != cluster.NodeFull {
		return "not ready"
	}
	var sum cluster.Resources
	for i := range m.Requests {
		request := &m.Requests[i]
		if i == len(m.candidates) {
			m.candidates = append(m.candidates, newCandidate(request, m.all))
		}
		c := m.candidates[i]
		c.node, c.wanted = m.empty(stored), none
		if request.Spread != "" && m.Crowded(i, stored.ID) {
			c.members = map[group]int{{request.Tenant, request.Spread}: 1}
		}
		if refusedBy := c.test(); refusedBy >= 0 {
			return filters[refusedBy].words
		}
		// The scheduler has no such filter, because the node's own refusal names the remedy.
		if request.Kind == cluster.KindVM && stored.BootProblem != "" {
			return "unable to provide the cluster's CPU model"
		}
		sum = sum.Add(request.Resources)
	}
	if !sum.Fits(m.Overcommit.Of(stored.Capacity)) {
		return "too small"
	}
	return ""
}

func (m *Move) all(yield func(*node) bool) {
	for stored := range m.Nodes {
		if !yield(m.empty(stored)) {
			return
		}
	}
}

// empty returns a stored node as the scheduler would know it if it were ready and ran nothing.
func (m *Move) empty(stored cluster.Node) *node {
	return &node{
		id:       stored.ID,
		hostname: stored.Hostname,
		labels:   stored.Labels,
		state:    cluster.NodeReady,
		known:    true,
		roles:    bits(stored.Roles, roleBits),
		kinds:    bits(stored.Kinds, kindBits),
		features: stored.Features,
		storages: stored.Storages,
		limit:    m.Overcommit.Of(stored.Capacity),

		architecture: stored.Architecture,
	}
}
