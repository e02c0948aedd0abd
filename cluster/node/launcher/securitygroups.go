package launcher

import (
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
)

// knowsGroupsOf reports whether the node's policy has an instance in all groups that its start
// names. A repeated start can be ahead of its paths, if a group has just been attached.
func (f *fabric) knowsGroupsOf(s *payload.Start) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	missing := slices.Clone(s.Spec.SecurityGroups)
	policy := f.subnets[s.Network.Subnet.ID].wanted.Policy
	for _, address := range s.Network.Addresses {
		for _, g := range policy.GroupsOf(address) {
			missing = slices.DeleteFunc(missing, func(name string) bool { return name == g.Name })
		}
	}
	return len(missing) == 0
}

// checkGroups refuses a port that could be open, now or after a reboot. f.mu is held.
func (f *fabric) checkGroups(port network.Port) error {
	if !f.subnets[port.Subnet].wanted.KnowsGroupsOf(port) {
		return fmt.Errorf("%w: the node does not know the instance's security groups yet; the controller sends them", cluster.ErrUnavailable)
	}
	if f.unsavedPolicies[port.Subnet] {
		f.save(true)
	}
	if f.unsavedPolicies[port.Subnet] {
		return fmt.Errorf("%w: the node cannot save the subnet's security groups; free space on its disk, or see the launcher's log", cluster.ErrUnavailable)
	}
	return nil
}
