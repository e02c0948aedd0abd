package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// MaxFaults bounds the faults in the row of a node.
const MaxFaults = 8

var faulty = flag("faulty", func(n cluster.Node) bool { return len(n.Faults) > 0 })

// FaultyNodes yields the nodes that have faults.
func FaultyNodes(r store.Reader) iter.Seq[cluster.Node] { return flagged(r, Nodes, faulty) }

// FaultOf returns the worst fault of a node that affects one of its instances. A broken tunnel
// affects only the subnets that use it, and a fault of the storage only its users.
func FaultOf(r store.Reader, n cluster.Node, i cluster.Instance) (cluster.Fault, bool) {
	for _, f := range n.Faults {
		if f.Cause == cluster.CauseStorage && SharedStorage(r, i.ID) == "" {
			continue
		}
		// A row that is full may omit the tunnel that the subnet uses.
		if f.Kind == i.Kind || f.Kind == "" && (f.Peer == "" || len(n.Faults) == MaxFaults || HasSubnet(r, f.Peer, i.Subnet)) {
			return f, true
		}
	}
	return cluster.Fault{}, false
}

// IsPinned reports whether an instance has data on its node, or no other node suits it.
func IsPinned(r store.Reader, i cluster.Instance) bool {
	return NoOtherNode(r, cluster.DefaultOvercommit(), i) != ""
}

// HasSubnet reports whether a node has an instance, the CNCI or an ingress link of a subnet.
func HasSubnet(r store.Reader, node, subnet string) bool {
	if s := Subnets.Peek(r, subnet); s != nil && slices.ContainsFunc(s.Links, func(l cluster.IngressLink) bool { return l.Node == node }) {
		return true
	}
	for i := range Instances.By(r, ByNode, node) {
		if i.Subnet == subnet {
			return true
		}
	}
	return false
}

// WouldSpread reports whether a service's instance has no data, and its successor would be placed
// on another node now.
func WouldSpread(r store.Reader, overcommit cluster.Overcommit, i cluster.Instance) bool {
	needs := i.Spec.Requirements
	if Nodes.Len(r) < 2 || needs.Placement == cluster.PlacePack || needs.Together != "" || DataAtStake(i) != "" {
		return false
	}
	overcommit = cmp.Or(overcommit, cluster.DefaultOvercommit())
	obstacle := obstacles(r, overcommit, []cluster.Instance{i})
	for n := range Nodes.All(r) {
		if n.ID != i.Node && n.State == cluster.NodeReady && !n.Evacuated && len(n.Faults) == 0 && obstacle(n) == "" &&
			needs.Resources().Fits(RoomBeside(r, overcommit, n, i.ID)) {
			return true
		}
	}
	return false
}

// WhyDataIsAway names a volume that ties an instance to a node which takes no instances. It is
// empty if there is none.
func WhyDataIsAway(r store.Reader, instance string) string {
	for v := range Volumes.By(r, ByInstance, instance) {
		if v.Node == "" {
			continue
		}
		var condition string
		n, err := Nodes.Get(r, v.Node)
		switch {
		case err != nil || n.Lost():
			condition = "is lost"
		case n.State == cluster.NodeMissing:
			condition = "is not connected"
		case n.Evacuated:
			condition = "is evacuated"
		case n.Impaired:
			condition = "is impaired"
		default:
			continue
		}
		return fmt.Sprintf("its volume %s is on node %s, which %s", VolumeName(v), cmp.Or(n.Hostname, v.Node), condition)
	}
	return ""
}
