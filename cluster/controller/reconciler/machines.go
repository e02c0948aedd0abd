package reconciler

import (
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// maxAddresses of one machine keep a CNCI's configuration within a frame.
const maxAddresses = 256

// observeMachines has all CNCIs told when the addresses of the cluster's machines, or of its
// ingress, have changed.
func (r *Reconciler) observeMachines(view store.Reader) {
	var all []netip.Addr
	for node := range state.Nodes.All(view) {
		all = append(all, node.Addresses...)
	}
	slices.SortFunc(all, netip.Addr.Compare)
	ingress := ingressAddresses(view)
	if all = slices.Compact(all); slices.Equal(all, r.machines) && slices.Equal(ingress, r.ingress) {
		return
	}
	r.machines, r.ingress = all, ingress
	for _, n := range r.networks {
		n.touch()
	}
}
