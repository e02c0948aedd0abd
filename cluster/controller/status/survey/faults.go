package survey

import (
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/ha/members"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/attention"
	"github.com/ciaocloud/ciao/cluster/controller/status/search"
)

// addFaults tells a tenant of the nodes' faults that affect it. Operators see the nodes instead.
func (r *reporter) addFaults() {
	for n := range state.FaultyNodes(r.Store) {
		if n.State == cluster.NodeMissing {
			continue
		}
		for s := range scoped(r, state.Subnets) {
			uses := func(f cluster.Fault) bool { return f.Peer != "" && state.HasSubnet(r.Store, f.Peer, s.ID) }
			if at := slices.IndexFunc(n.Faults, uses); at >= 0 && state.HasSubnet(r.Store, n.ID, s.ID) {
				r.fold(Entry{Kind: "subnet", ID: s.ID, Name: s.Prefix.String(), Tenant: s.Tenant, Concern: attention.BrokenTunnel(n.Faults[at])})
			}
		}
		n.Faults = slices.DeleteFunc(slices.Clone(n.Faults), func(f cluster.Fault) bool { return f.Peer != "" })
		for g := range search.Glances(r.Store, r.scope) {
			if g.Node != n.ID || len(n.Faults) == 0 {
				continue
			}
			i := g.Row(r.Store)
			if f, affected := state.FaultOf(r.Store, n, i); affected && state.Runs(i) && !i.Member.Sidelined {
				r.fold(Entry{Kind: "instance", ID: i.ID, Name: i.Name, Tenant: i.Tenant, Concern: attention.OnFaultyNode(i, f)})
			}
		}
	}
}

// servesFailingRoute reports whether a node has an instance of a tenant whose requests mostly fail.
func (r *reporter) servesFailingRoute(node string) bool {
	for _, e := range r.Entries {
		if e.Cause != cluster.CauseRequests || e.Severity != cluster.Error {
			continue
		}
		for i := range search.Glances(r.Store, e.Tenant) {
			if i.Node == node {
				return true
			}
		}
	}
	return false
}

// cutOff returns a concern if a missing node has a controller that only the leader does not reach.
func (s Survey) cutOff(n cluster.Node) *cluster.Concern {
	own, err := state.Controllers.Get(s.Store, n.ID)
	if err != nil || own.Down.IsZero() || own.Role != cluster.ControllerVoter {
		return nil
	}
	leader, _ := state.Nodes.Get(s.Store, members.LeaderNode(s.Store))
	for other := range state.Controllers.All(s.Store) {
		if leader.ID != "" && other.Node != leader.ID && other.MemberRuns() && !slices.Contains(other.Report.Unreached, own.Member) {
			witness, _ := state.Nodes.Get(s.Store, other.Node)
			return attention.CutOff(n, leader, witness)
		}
	}
	return nil
}

// crowding returns the concern about a service that could survive the death of its only node, if
// one of its instances were elsewhere. g has its instances.
func (s Survey) crowding(row cluster.Service, g *group) *cluster.Concern {
	if g == nil || g.spread || g.Ready < 2 || g.Ready != row.Spec.Count || g.count != g.Ready || row.Deleting || row.Rollout.Active() {
		return nil
	}
	if spare := g.last.Row(s.Store); row.Lost() == cluster.ReplaceLost && state.WouldSpread(s.Store, s.Overcommit, spare) {
		return attention.OneNode(row, spare.Name)
	}
	return nil
}
