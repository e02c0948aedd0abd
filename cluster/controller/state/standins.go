package state

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
)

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
