package route

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/attention"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// connectTime is how long a node may take to answer the leader before that is a problem.
const connectTime = 30 * time.Second

// NodeStatus is the state of one of the ingress's nodes. One that neither serves nor has a Problem
// is connecting.
type NodeStatus struct {
	cluster.IngressNode // Problem includes that the node is missing or silent
	Hostname            string
	Addresses           []netip.Addr
	Outdated            bool // it lacks cluster.FeatureRouteOptions
}

// Serves reports whether the node's proxy follows the leader and works.
func (n NodeStatus) Serves() bool { return n.Connected && n.Problem == "" }

// Reason says what does not work on the node. It is for operators, because it covers all tenants.
func (n NodeStatus) Reason() string {
	reasons := []string{n.Problem, n.AddressProblem, n.WebProblem}
	if ids := slices.Sorted(maps.Keys(n.Subnets)); len(ids) > 0 {
		reasons = append(reasons, "subnet "+ids[0]+": "+n.Subnets[ids[0]])
	}
	return strings.Join(slices.DeleteFunc(reasons, func(reason string) bool { return reason == "" }), "; ")
}

func nodeStatuses(r store.Reader, settings cluster.Ingress, now time.Time) (all []NodeStatus) {
	for _, id := range settings.Nodes {
		node, _ := state.Nodes.Get(r, id) // the leader soon drops a deleted one
		row, err := state.IngressNodes.Get(r, id)
		switch row.Node = id; {
		case row.Connected:
		case node.State == cluster.NodeMissing:
			row.Problem = "the node is missing; start it, or choose other nodes"
		case err == nil && row.Problem == "" && now.Sub(row.Changed) > connectTime:
			row.Problem = "the node does not answer the controller; read its launcher's log"
		}
		outdated := !slices.Contains(node.Features, cluster.FeatureRouteOptions)
		all = append(all, NodeStatus{IngressNode: row, Hostname: cmp.Or(node.Hostname, id), Addresses: node.Underlay, Outdated: outdated})
	}
	sorting.Sort(all, func(a, b NodeStatus) int { return cmp.Compare(a.Hostname, b.Hostname) })
	return all
}

// Addresses are those to which the DNS records of hosts should point.
func (o *Observer) Addresses() (addresses []netip.Addr) {
	if o.Settings.Enabled() && o.Settings.Address.IsValid() {
		return []netip.Addr{o.Settings.Address}
	}
	for _, n := range o.Nodes {
		addresses = append(addresses, n.Addresses...)
	}
	return addresses
}

// Concern says whether the ingress needs an operator.
func (o *Observer) Concern() *cluster.Concern {
	var facts attention.IngressFacts
	for _, n := range o.Nodes {
		facts.Nodes = append(facts.Nodes, attention.IngressNode{Name: n.Hostname, Down: n.Problem != "", Reason: n.Reason(), Since: n.Changed})
	}
	if web, served := o.Web(); served {
		facts.Web = web.Concern
	}
	return attention.Ingress(facts)
}
