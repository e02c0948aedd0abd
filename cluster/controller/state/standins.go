package state

import (
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

var (
	cncisBySubnet = index("cnci", func(i cluster.Instance) string {
		if i.IsCNCI() {
			return i.Subnet
		}
		return ""
	})
	agentLost  = flag("agent-lost", func(i cluster.Instance) bool { return !i.AgentLost.IsZero() })
	inFailover = flag("in-failover", func(s cluster.Subnet) bool { return s.StandIn != "" || s.Outage != "" })
)

// CNCIsOf yields all CNCIs of a subnet: the first one, its stand-in, and former ones that their
// nodes have not deleted yet.
func CNCIsOf(r store.Reader, subnet string) iter.Seq[cluster.Instance] {
	return Instances.By(r, cncisBySubnet.Name, subnet)
}

// HasCNCIs reports whether CNCIsOf yields any.
func HasCNCIs(r store.Reader, subnet string) bool {
	for range CNCIsOf(r, subnet) {
		return true
	}
	return false
}

// LostCNCIs yields the CNCIs whose agents are lost.
func LostCNCIs(r store.Reader) iter.Seq[cluster.Instance] {
	return flagged(r, Instances.Table, agentLost)
}

// InFailover yields the subnets that have a stand-in or an outage.
func InFailover(r store.Reader) iter.Seq[cluster.Subnet] { return flagged(r, Subnets, inFailover) }

// HasTakenOver reports whether a subnet's stand-in serves: its agent has reported its address.
// Until then the paths lead to the first CNCI, which may only be cut off from the scheduler.
func HasTakenOver(standIn cluster.Instance) bool { return standIn.Underlay.IsValid() }

// ServingCNCI returns the CNCI to which a subnet's paths lead; false while it has none.
func ServingCNCI(r store.Reader, subnet cluster.Subnet) (cluster.Instance, bool) {
	if subnet.StandIn != "" {
		if standIn, err := Instances.Get(r, subnet.StandIn); err == nil && HasTakenOver(standIn) {
			return standIn, true
		}
	}
	first, err := Instances.Get(r, subnet.CNCI)
	return first, err == nil
}

// PromoteStandIn makes a subnet's stand-in its first CNCI. The caller disposes of the former one.
func PromoteStandIn(tx store.Tx, subnet *cluster.Subnet) error {
	standIn, err := Instances.Get(tx, subnet.StandIn)
	if err != nil {
		return err
	}
	subnet.CNCI, subnet.StandIn = standIn.ID, ""
	message := fmt.Sprintf("Stand-in %s is now the permanent CNCI of subnet %s.", standIn.Name, subnet.Prefix)
	return errors.Join(Subnets.Put(tx, *subnet), PutEvent(tx, InstanceEvent(standIn, cluster.Info, "StandInPromoted", message)))
}

// TakesCNCIs reports whether a node may get a new CNCI, now or when it has room.
func TakesCNCIs(n cluster.Node) bool {
	return slices.Contains(n.Roles, cluster.Network) && n.State != cluster.NodeMissing && !n.Evacuated && !n.SetAside()
}

// TakenNodes are the nodes that have another CNCI of the same subnet. Two must never share a node,
// because they have the same MAC.
func TakenNodes(r store.Reader, cnci cluster.Instance) (nodes []string) {
	for other := range CNCIsOf(r, cnci.Subnet) {
		if other.ID != cnci.ID && other.Node != "" {
			nodes = append(nodes, other.Node)
		}
	}
	return nodes
}

var readyForCNCIs = flag("cncis", func(n cluster.Node) bool { return TakesCNCIs(n) && n.State == cluster.NodeReady })

// NodesForCNCIs yields the nodes that are ready to take a CNCI.
func NodesForCNCIs(r store.Reader) iter.Seq[cluster.Node] { return flagged(r, Nodes, readyForCNCIs) }
