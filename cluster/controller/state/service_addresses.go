package state

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/network/ipam"
)

// spareAddresses is how many free addresses of a subnet are not owed to other services than the one
// with an id, which may be empty. Instances are created after their services, so a service is owed
// an address for each that does not exist yet. Likewise, the ingress is owed its links.
func spareAddresses(r store.Reader, subnet cluster.Subnet, service string) int {
	free := FreeAddresses(subnet)
	if free == 0 {
		return 0
	}
	instances, links := owedAddresses(r, subnet, service)
	return max(0, free-instances-links)
}

// AddressesForLinks is how many free addresses of a subnet the ingress may take.
func AddressesForLinks(r store.Reader, subnet cluster.Subnet) int {
	instances, _ := owedAddresses(r, subnet, "")
	return max(0, FreeAddresses(subnet)-instances)
}

func owedAddresses(r store.Reader, subnet cluster.Subnet, service string) (instances, links int) {
	for s := range ServicesUsing(r, subnet.ID) {
		if s.Deleting {
			continue
		}
		if links = max(links, linksFor(r, s)-len(subnet.Links)); s.ID == service {
			continue
		}
		owed := s.Spec.Count
		for range Instances.By(r, ByService, s.ID) {
			owed--
		}
		instances += max(0, owed)
	}
	return instances, links
}

// checkSpareAddresses returns ErrNoCapacity if a service cannot count on n more addresses.
func checkSpareAddresses(r store.Reader, s cluster.Service, n int) error {
	subnet, err := Subnets.Get(r, s.Subnet)
	if err != nil || n <= 0 {
		return err
	}
	if spare := spareAddresses(r, subnet, s.ID); spare < n {
		return subnetFull(subnet, spare, n)
	}
	return nil
}

// checkAddresses returns ErrNoCapacity if a service's subnet has fewer than n free addresses.
func checkAddresses(r store.Reader, id string, n int) error {
	subnet, err := Subnets.Get(r, id)
	if err != nil || FreeAddresses(subnet) >= n {
		return err
	}
	return subnetFull(subnet, FreeAddresses(subnet), n)
}

func subnetFull(subnet cluster.Subnet, free, needed int) error {
	remedy := "lower the count, or delete other instances in that subnet"
	if needed > ipam.Capacity(subnet.Prefix) {
		remedy = "lower the count"
	}
	return fmt.Errorf("%w: subnet %s has %d free addresses and the service needs %d, and it can neither move nor span subnets; %s",
		cluster.ErrNoCapacity, subnet.Prefix, free, needed, remedy)
}

// subnetsTooSmall refuses a new service that a new subnet of its tenant cannot hold.
func subnetsTooSmall(tenant cluster.Tenant, needed int) error {
	bits := tenant.SubnetBits
	for bits > cluster.MinSubnetBits && ipam.Capacity(netip.PrefixFrom(cluster.TenantRange.Addr(), bits)) < needed {
		bits--
	}
	return fmt.Errorf("%w: the service needs %d addresses in one subnet, and the tenant's subnets are /%d; "+
		"lower the count, or ask an operator to run `ciao update tenant %s --cidr-prefix-size %d`",
		cluster.ErrNoCapacity, needed, tenant.SubnetBits, tenant.Name, bits)
}

// projectSpare is how many addresses a subnet must have left beside a new project, so that it can
// grow.
const projectSpare = 16

// reserveVirtualAddress gives a new service its subnet and address. The subnet is its project's, or
// else the tenant's first with room for its instances and for projectSize. Virtual addresses are
// taken from the top, where neighbours are unlikely to have cached the MAC address of a deleted
// instance.
func reserveVirtualAddress(tx store.Tx, tenant cluster.Tenant, s *cluster.Service, projectSize int) error {
	within, err := ownRange6(tx)
	if err != nil {
		return err
	}
	own, needed := subnetsOf(tx, tenant.ID), 1+s.Spec.Count
	project := ProjectSubnet(tx, tenant.ID, s.Spec.Project)
	at := slices.IndexFunc(own, func(subnet cluster.Subnet) bool {
		switch {
		case subnet.Network != "":
			return false
		case project != "":
			return subnet.ID == project
		case s.Spec.Project != "":
			// an empty subnet always suits, because a new one would have no more room
			wanted := min(max(needed, projectSize), ipam.Capacity(subnet.Prefix)-projectSpare) + projectSpare
			return spareAddresses(tx, subnet, s.ID) >= max(needed, wanted)
		}
		return FreeAddresses(subnet) >= needed && spareAddresses(tx, subnet, s.ID) >= needed+max(0, linksFor(tx, *s)-len(subnet.Links))
	})
	var subnet cluster.Subnet
	if at >= 0 {
		subnet, err = Subnets.Get(tx, own[at].ID)
	} else {
		subnet, err = newSubnet(tx, tenant, own, s.Created)
	}
	if err != nil {
		return err
	}
	if at < 0 && FreeAddresses(subnet) < needed {
		return subnetsTooSmall(tenant, needed)
	}
	host, after, ok := ipam.AllocateLast(subnet.Prefix, subnet.Allocated)
	if !ok || FreeAddresses(subnet) < needed {
		return subnetFull(subnet, FreeAddresses(subnet), needed)
	}
	subnet.Allocated = after
	s.Subnet, s.Address = subnet.ID, cluster.HostAddress(subnet.Prefix, host)
	return Subnets.Put(tx, withIPv6(within, subnet))
}
