// Package failover is the control loop that reacts to a dead node without an operator: it starts
// stand-ins for the node's CNCIs, and restarts its instances elsewhere if their data is in Ceph
// (ADR 109). A stand-in is removed when its CNCI is back (ADR 46). Package drain handles
// planned maintenance, and package lostnode nodes that are lost for good.
//
// The reconciler records a lost agent in Instance.AgentLost, and clears that when the agent has
// applied the present configuration. It leads the paths to the CNCI that state.ServingCNCI names.
package failover

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// member is a CNCI with its node, which is zero if it has none.
type member struct {
	cluster.Instance
	node   cluster.Node
	faulty bool // a fault of its node affects it, and fails over
}

// dead reports whether it is faulty, or both its node and its agent have left the scheduler.
func (m *member) dead() bool {
	return m.faulty || !m.AgentLost.IsZero() && m.node.State == cluster.NodeMissing
}

// condition describes the node of a dead CNCI.
func (m *member) condition() string {
	if m.node.State == cluster.NodeMissing {
		return "is unreachable"
	}
	return "has a fault"
}

// leaving reports whether it will not stay where it was, so that waiting for it keeps no address.
func (m *member) leaving() bool {
	return m.Node == "" || m.node.Evacuated || m.Desired == cluster.WantDeleted
}

// situation is what the next step of a subnet depends on.
type situation struct {
	used     bool    // the subnet has instances
	first    *member // nil without one
	standIn  *member // nil without one
	obstacle string  // why no new stand-in can be started; empty if one can
}

// step is what a subnet needs next.
type step int

const (
	rest    step = iota
	create       // a stand-in
	dismiss      // delete the stand-in; the paths lead to the first CNCI again
	promote      // keep the stand-in, and delete the first CNCI
)

// plan returns the next step of a subnet. It is pure.
func plan(s situation) step {
	first, standIn := s.first, s.standIn
	switch {
	case first == nil:
		return rest
	case standIn == nil && s.used && first.dead() && s.obstacle == "":
		return create
	case standIn == nil:
		return rest
	case !s.used && first.Desired == cluster.WantDeleted: // the subnet is being removed
		return dismiss
	case standIn.dead() && first.dead() && s.obstacle != "": // either may return
		return rest
	case standIn.dead():
		return dismiss
	case state.HasTakenOver(standIn.Instance) && first.leaving():
		return promote
	case !first.AgentLost.IsZero() || first.faulty || first.Desired == cluster.WantDeleted:
		return rest
	case !state.HasTakenOver(standIn.Instance):
		return dismiss
	case first.State == cluster.Active && first.node.State != cluster.NodeMissing: // its launcher must follow the paths, too
		return dismiss
	}
	return rest
}

// outage says why the instances of a subnet have no gateway; empty if they have one. It is pure.
func outage(s situation) string {
	serving, coming := s.first, s.standIn
	if coming != nil && state.HasTakenOver(coming.Instance) {
		serving, coming = coming, nil
	}
	if serving == nil || serving.AgentLost.IsZero() || !s.used {
		return ""
	}
	if !serving.dead() {
		return fmt.Sprintf("its CNCI is starting again on node %s", serving.Node)
	}
	remedy := "a stand-in is starting"
	switch {
	case (coming == nil || coming.dead()) && s.obstacle != "":
		remedy = s.obstacle
	case coming != nil && coming.Reason != "":
		remedy = fmt.Sprintf("its stand-in is %s: %s", coming.State, coming.Reason)
	}
	return fmt.Sprintf("its CNCI is on node %s, which %s; %s", serving.Node, serving.condition(), remedy)
}
