package launcher

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
)

// refusal is why a start cannot begin.
type refusal struct {
	reason string
	retry  bool // another node may be able to
}

// admit checks a Start against what the node runs and has left. What the instance itself already
// holds counts as free. l.mu is held.
func (l *Launcher) admit(s *payload.Start) *refusal {
	if refused := l.checkKind(s); refused != nil {
		return refused
	}
	if err := checkAttachment(s); err != nil {
		return &refusal{bounded(err.Error()), false}
	}
	return l.checkRoom(s)
}

func (l *Launcher) checkKind(s *payload.Start) *refusal {
	if l.drivers[s.Kind] == nil || !slices.Contains(l.roles, roleFor(s.Kind)) {
		return &refusal{fmt.Sprintf("this node does not run instances of kind %q", s.Kind), true}
	}
	return nil
}

// checkRoom checks a start's group and resources. l.mu is held.
func (l *Launcher) checkRoom(s *payload.Start) *refusal {
	if l.grouped(s) {
		return &refusal{fmt.Sprintf("the node already has an instance of group %q", bounded(s.Spec.Requirements.Spread)), true}
	}
	free := l.config.Overcommit.Of(l.config.Capacity).Sub(l.allocated)
	if own := l.owners[s.Instance]; own != nil {
		free = free.Add(own.reported.Resources)
	}
	if wanted := s.Spec.Requirements.Resources(); !wanted.Fits(free) {
		return &refusal{fmt.Sprintf("the node has %s vCPUs, %d MiB of memory and %d MiB of disk left; the instance asks for %s, %d MiB and %d MiB",
			max(0, free.CPU), max(0, free.MemoryMiB), max(0, free.DiskMiB), wanted.CPU, wanted.MemoryMiB, wanted.DiskMiB), true}
	}
	return nil
}

// grouped says whether another instance of the start's group has resources on the node. Failed ones
// count as well: they may start again later, when the scheduler has long given the node to another
// instance. l.mu is held.
func (l *Launcher) grouped(s *payload.Start) bool {
	wanted := s.Spec.Requirements.Spread
	if wanted == "" {
		return false
	}
	for id, o := range l.owners {
		if id != s.Instance && o.reported.Spread == wanted && o.reported.Tenant == s.Tenant {
			return true
		}
	}
	return false
}

// checkAttachment refuses a place in a network that the kernel could not have, because one such
// port would make the whole node's network fail.
func checkAttachment(s *payload.Start) error {
	subnet := s.Network.Subnet
	switch {
	case !cluster.ValidID(subnet.ID):
		return fmt.Errorf("the start names no subnet: %q", subnet.ID)
	case len(s.Network.Addresses) == 0 && s.Kind != cluster.KindCNCI: // whose address is the gateway's
		return errors.New("the start gives the instance no address")
	}
	for _, address := range s.Network.Addresses {
		if !subnet.Prefix.Contains(address) && !subnet.Prefix6.Contains(address) {
			return fmt.Errorf("address %s is not in subnet %s", address, subnet.ID)
		}
	}
	subnet.Neighbours = nil // they say nothing of this start
	port := network.Port{Instance: "it", Subnet: subnet.ID, Kind: portKind(s.Kind), MAC: s.Network.MAC, Addresses: s.Network.Addresses}
	return cluster.Wrap(network.Node{Subnets: []network.Subnet{newKnownSubnet(subnet).wanted}, Ports: []network.Port{port}}.Check(), "the start's network")
}
