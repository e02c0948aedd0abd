package placement

import "github.com/ciaocloud/ciao/cluster"

// Policy chooses among the nodes that can take a request. It changes nothing in the cluster, so it
// can also be asked where an instance would go.
type Policy interface {
	// Name is the policy's name in cluster files and workloads.
	Name() cluster.PlacementPolicy
	// Choose returns the position of a node for which Feasible returned true, or -1 after it has
	// asked all of them.
	Choose(nodes *Nodes) int
	// Explain describes the node that Choose has just returned.
	Explain(nodes *Nodes) string
}

var policies = [...]Policy{FirstFit{}, RoundRobin{}, Spread{}, Pack{}, EPVM{}}

// Named returns the policy with that name, or nil.
func Named(name cluster.PlacementPolicy) Policy {
	for _, policy := range policies {
		if policy.Name() == name {
			return policy
		}
	}
	return nil
}

// FirstFit takes the first feasible node, beginning with the one that it chose last. It fills one
// node after the other, and usually tests only one.
type FirstFit struct{}

// Name implements Policy.
func (FirstFit) Name() cluster.PlacementPolicy { return cluster.PlaceFirstFit }

// Choose implements Policy.
func (FirstFit) Choose(nodes *Nodes) int { return nodes.first(nodes.Last()) }

// Explain implements Policy.
func (FirstFit) Explain(nodes *Nodes) string {
	if nodes.scores[0].position == nodes.Last() {
		return "the most recently used node has room"
	}
	return "the next node with room after the most recently used one"
}

// Spread takes the least used of the next 16 feasible nodes, by Nodes.Share; equal ones take turns.
// The search continues after the last chosen node, so in a larger cluster the least used node gets
// an instance after at most as many decisions as there are nodes. Spread limits the damage when a
// node is lost.
type Spread struct{}

// Name implements Policy.
func (Spread) Name() cluster.PlacementPolicy { return cluster.PlaceSpread }

// Choose implements Policy.
func (Spread) Choose(nodes *Nodes) int {
	return nodes.best(nodes.Last()+1, compared, func(s *scored) { s.cost = s.share })
}

// Explain implements Policy.
func (Spread) Explain(nodes *Nodes) string { return nodes.among("least used") }

// Pack takes the fullest of the next 16 feasible nodes, by Nodes.Share (best fit). The search
// begins with the last chosen node, which wins a tie. Pack keeps whole nodes free for large
// instances.
type Pack struct{}

// Name implements Policy.
func (Pack) Name() cluster.PlacementPolicy { return cluster.PlacePack }

// Choose implements Policy.
func (Pack) Choose(nodes *Nodes) int {
	return nodes.best(nodes.Last(), compared, func(s *scored) { s.cost = -s.share })
}

// Explain implements Policy.
func (Pack) Explain(nodes *Nodes) string { return nodes.among("fullest") }
