package reconciler

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// observeExternalIP keeps what the CNCI of a subnet must map.
func (r *Reconciler) observeExternalIP(before, e cluster.ExternalIP, deleted bool) {
	if n := r.networks[before.Subnet]; n != nil && (deleted || before.Subnet != e.Subnet) {
		delete(n.external, before.Address)
		n.touch()
	}
	n := r.networks[e.Subnet]
	if n == nil || deleted {
		return
	}
	had, known := n.external[e.Address]
	n.external[e.Address] = e
	n.wake()
	if !known || had.Attached() != e.Attached() || had.Instance != e.Instance || had.Service != e.Service {
		n.touch()
	}
}

// observePools keeps the ranges that tenants may reach on the underlay.
func (r *Reconciler) observePools(view store.Reader) {
	var lent []netip.Prefix
	for pool := range state.Pools.All(view) {
		lent = append(lent, pool.Prefixes...)
	}
	slices.SortFunc(lent, netip.Prefix.Compare)
	if slices.Equal(lent, r.poolRanges) {
		return
	}
	r.poolRanges = lent
	for _, n := range r.networks {
		n.touch()
	}
}

// mappings are what the CNCI should map, in a fixed order.
func (n *network) mappings() (list []payload.Mapping) {
	for _, address := range slices.SortedFunc(maps.Keys(n.external), netip.Addr.Compare) {
		e := n.external[address]
		if internal := n.internal(e); e.Attached() && internal.IsValid() {
			list = append(list, payload.Mapping{External: address, Internal: internal})
		}
	}
	return list
}

// internal is the address in the subnet to which an external IP leads; invalid if there is none.
func (n *network) internal(e cluster.ExternalIP) netip.Addr {
	if e.Service != "" {
		return n.balancer.services[e.Service].Address
	}
	return state.AddressFor(e.Address, n.endpoints[e.Instance].Addresses)
}

// tendExternalIPs records the new states of a subnet's external IPs.
func (r *Reconciler) tendExternalIPs(n *network) {
	for _, e := range n.external {
		next, reason := n.judge(e)
		if next == e.State && reason == e.Reason {
			continue
		}
		r.edits = append(r.edits, edit{cost: 2, apply: func(tx store.Tx) (func(), error) {
			row, err := state.ExternalIPs.Get(tx, e.Address.String())
			if err != nil || row.State != e.State || row.Instance != e.Instance || row.Service != e.Service || row.Reason != e.Reason {
				return nil, nil // its tenant has changed it meanwhile
			}
			return nil, state.SettleExternalIP(tx, row, next, reason)
		}})
	}
}

// judge derives the state of an external IP from what its CNCI has applied.
func (n *network) judge(e cluster.ExternalIP) (now cluster.ExternalIPState, reason string) {
	mapped := n.applied != nil && slices.ContainsFunc(n.applied.body.Mappings, func(m payload.Mapping) bool {
		// and it does not lead to the previous instance any more
		return m.External == e.Address && (!e.Attached() || m.Internal == n.internal(e))
	})
	problem, unclaimed := n.unclaimed[e.Address]
	other := n.unconfirmed(e)
	switch working := n.cnci.State == cluster.Active && n.problem == ""; {
	case e.State == cluster.ExternalUnmapping && other != nil && !other.cnci.AgentLost.IsZero():
		return e.State, "the CNCI on node " + other.cnci.Node + " is unreachable and may still have it"
	case e.State == cluster.ExternalUnmapping && other != nil:
		return e.State, ""
	case e.State == cluster.ExternalUnmapping && (n.subnet.CNCI == "" || n.applied != nil && !mapped):
		return cluster.ExternalReserved, ""
	case e.State == cluster.ExternalUnmapping && n.broken():
		return e.State, n.trouble()
	case e.State == cluster.ExternalUnmapping:
		return e.State, ""
	case n.subnet.CNCI == "", n.cnci.Node == "" && !n.broken():
		// the CNCI is new or moves, so nothing is applied
		return cluster.ExternalMapping, ""
	case mapped && unclaimed && other != nil && other.cnci.AgentLost.IsZero():
		return cluster.ExternalMapping, "" // the other one is about to release it
	case mapped && unclaimed:
		return cluster.ExternalFailed, problem
	case mapped && working:
		return cluster.ExternalMapped, ""
	case !working && n.broken():
		return cluster.ExternalFailed, n.trouble()
	case !mapped && n.heard:
		return cluster.ExternalMapping, ""
	}
	return e.State, e.Reason
}

// broken reports whether the CNCI has failed, rather than just not come up yet.
func (n *network) broken() bool {
	return n.problem != "" || n.cnci.State == cluster.Failed || n.cnci.State == cluster.Missing || n.cnci.State == cluster.Exited
}

// mayMap reports whether the CNCI may have an external address, as far as its agent has confirmed.
func (a *agent) mayMap(e cluster.ExternalIP) bool {
	has := func(w *wanted) bool {
		return w != nil && slices.ContainsFunc(w.body.Mappings, func(m payload.Mapping) bool { return m.External == e.Address })
	}
	return a.applied == nil || has(a.applied) || has(a.flight)
}

// unconfirmed returns a CNCI that does not serve and may still have an external address, or nil.
// It may be cut off rather than dead, so the address must not go to another subnet yet.
func (n *network) unconfirmed(e cluster.ExternalIP) *agent {
	for _, id := range slices.Sorted(maps.Keys(n.agents)) {
		if a := n.agents[id]; a != n.agent && a.cnci.Underlay.IsValid() && a.mayMap(e) {
			return a
		}
	}
	return nil
}
