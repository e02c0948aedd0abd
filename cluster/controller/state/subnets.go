package state

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/network/ipam"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// NewCNCI returns a pending CNCI for a subnet.
func NewCNCI(subnet cluster.Subnet, now time.Time) cluster.Instance {
	spec := cluster.WorkloadSpec{
		Kind:         cluster.KindCNCI,
		Description:  "network service of a subnet",
		Requirements: cluster.Requirements{VCPUs: cluster.VCPU / 4, MemoryMiB: 64},
	}
	return cluster.Instance{
		ID:         uuid.NewString(),
		Name:       "cnci-" + subnet.ID[:8],
		Tenant:     subnet.Tenant,
		Kind:       spec.Kind,
		Spec:       spec.WithDefaults(),
		Subnet:     subnet.ID,
		Desired:    cluster.WantActive,
		State:      cluster.Pending,
		Generation: 1,
		Created:    now,
		Changed:    now,
	}
}

// RemoveCNCI removes a CNCI that is gone. Its stand-in succeeds it, or else a subnet in use gets a
// new one. An unused subnet is removed with its last CNCI.
func RemoveCNCI(tx store.Tx, cnci cluster.Instance) error {
	if err := Instances.Delete(tx, cnci.ID); err != nil {
		return err
	}
	subnet, err := Subnets.Get(tx, cnci.Subnet)
	switch {
	case err != nil:
		return nil
	case len(subnet.Allocated) == 0 && !HasCNCIs(tx, subnet.ID):
		return RemoveSubnet(tx, subnet)
	case subnet.CNCI == cnci.ID && subnet.StandIn != "":
		return PromoteStandIn(tx, &subnet)
	case subnet.CNCI == cnci.ID:
		subnet.CNCI = ""
	case subnet.StandIn == cnci.ID:
		subnet.StandIn = ""
	}
	return Subnets.Put(tx, subnet)
}

// maxSubnetsPerRequest keeps a create within one transaction: each subnet has a row and, when it is
// new, its key.
const maxSubnetsPerRequest = 55

// reserveAddresses takes a host number for each instance from the subnets of its network: the
// preferred one first, then the oldest, and new ones when all are full. Only the instances of
// services may take what is owed to services. The same transaction must write the usage row of the
// tenant.
func (t Template) reserveAddresses(tx store.Tx, tenant cluster.Tenant, preferred string, now time.Time) (segments []cluster.BatchSegment, err error) {
	network, n := t.Instance.Network, t.Count
	within, err := ownRange6(tx)
	if err != nil {
		return nil, err
	}
	own := subnetsOf(tx, tenant.ID)
	if err := checkNetworks(tenant, own, network); err != nil {
		return nil, err
	}
	if at := slices.IndexFunc(own, func(s cluster.Subnet) bool { return s.ID == preferred }); at > 0 {
		own = slices.Concat(own[at:at+1], own[:at], own[at+1:])
	}
	touched := 0
	take := func(subnet cluster.Subnet) error {
		most := n
		if t.Instance.Service == "" {
			most = min(n, spareAddresses(tx, subnet, ""))
		}
		taken, after := ipam.Allocate(subnet.Prefix, subnet.Allocated, most)
		if taken == nil {
			return nil
		}
		subnet = withIPv6(within, subnet)
		for _, r := range taken {
			segments = append(segments, cluster.BatchSegment{Subnet: subnet.ID, Prefix: subnet.Prefix, Prefix6: subnet.Prefix6, Range: r})
			n -= r.Len()
		}
		subnet.Allocated = after
		touched++
		return Subnets.Put(tx, subnet)
	}
	for _, subnet := range own {
		if n == 0 || touched == maxSubnetsPerRequest {
			break
		}
		if subnet.Network != network {
			continue
		}
		current, err := Subnets.Get(tx, subnet.ID) // protects it
		if err != nil {
			return nil, err
		}
		if err := take(current); err != nil {
			return nil, err
		}
	}
	for n > 0 {
		if touched == maxSubnetsPerRequest {
			return nil, fmt.Errorf("%w: the request needs more than %d subnets of /%d; ask for fewer instances at a time", cluster.ErrTooLarge, touched, tenant.SubnetBits)
		}
		subnet, err := newSubnet(tx, tenant, own, now)
		if err != nil {
			return nil, err
		}
		subnet.Network = network
		own = append(own, subnet)
		if err := take(subnet); err != nil {
			return nil, err
		}
	}
	return segments, nil
}

// maxNetworks bounds a tenant's named networks, because no quota counts their CNCIs.
const maxNetworks = 32

// checkNetworks returns ErrOverQuota if a network would be one too many. Empty networks count until
// they are removed.
func checkNetworks(tenant cluster.Tenant, own []cluster.Subnet, network string) error {
	named := map[string]bool{}
	for _, subnet := range own {
		if subnet.Network != "" {
			named[subnet.Network] = true
		}
	}
	if network == "" || named[network] || len(named) < maxNetworks {
		return nil
	}
	return fmt.Errorf("tenant %s: %w: it has %d named networks, which is the limit; a network is removed within a minute of its last instance",
		tenant.Name, cluster.ErrOverQuota, maxNetworks)
}

// subnetsOf lists a tenant's subnets in order of their prefixes.
func subnetsOf(r store.Reader, tenant string) []cluster.Subnet {
	return sorting.Sorted(Subnets.By(r, ByTenant, tenant), func(a, b cluster.Subnet) int { return a.Prefix.Addr().Compare(b.Prefix.Addr()) })
}

// FreeAddresses counts the unassigned addresses of a subnet.
func FreeAddresses(s cluster.Subnet) int { return ipam.Capacity(s.Prefix) - ipam.Used(s.Allocated) }

// maxKey is the highest VXLAN network identifier (RFC 7348: 24 bits).
const maxKey = 1<<24 - 1

func keyClaim(key uint32) string { return "vxlan/" + strconv.FormatUint(uint64(key), 10) }

// newSubnet makes the next subnet of a tenant and claims its VXLAN key. The caller stores it.
func newSubnet(tx store.Tx, tenant cluster.Tenant, own []cluster.Subnet, now time.Time) (cluster.Subnet, error) {
	taken := make([]netip.Prefix, len(own))
	for i, subnet := range own {
		taken[i] = subnet.Prefix
	}
	prefix, ok := ipam.NextPrefix(cluster.TenantRange, tenant.SubnetBits, taken)
	if !ok {
		return cluster.Subnet{}, fmt.Errorf("tenant %s: %w: all of %s is in use", tenant.Name, cluster.ErrNoCapacity, cluster.TenantRange)
	}
	subnet := cluster.Subnet{
		ID: uuid.NewString(), Tenant: tenant.ID, Prefix: prefix, Gateway: ipam.GatewayOf(prefix), Created: now,
	}
	var err error
	subnet.Key, err = claimKey(tx, subnet.ID)
	return subnet, err
}

// claimKey takes a random VXLAN key for a subnet. A counter would make creates of different tenants
// conflict.
func claimKey(tx store.Tx, subnet string) (uint32, error) {
	const attempts = 32 // with half of all keys taken, one in 4 billion requests fails
	for range attempts {
		lot := uuid.New()
		key := binary.BigEndian.Uint32(lot[:4])%maxKey + 1
		err := Claims.Create(tx, Claim{Key: keyClaim(key), Owner: subnet})
		if !errors.Is(err, store.ErrExists) {
			return key, err
		}
	}
	return 0, fmt.Errorf("%w: no free VXLAN key was found", cluster.ErrNoCapacity)
}

// Range6 is the name of the cluster's IPv6 range.
const Range6 = "ipv6"

// ownRange6 is the cluster's IPv6 range: unique local addresses (RFC 4193) with 32 random bits,
// drawn once. 24 bits are left for the subnets' keys, as ADR 9 has it.
func ownRange6(tx store.Tx) (netip.Prefix, error) {
	row, err := OwnRanges.Get(tx, Range6)
	if !errors.Is(err, store.ErrNotFound) {
		return row.Prefix, err
	}
	lot := uuid.New()
	bytes := [16]byte{0xfd, lot[0], lot[1], lot[2], lot[3]}
	row = RangeRow{Name: Range6, Prefix: netip.PrefixFrom(netip.AddrFrom16(bytes), cluster.RangeBits6)}
	return row.Prefix, OwnRanges.Create(tx, row)
}

// withIPv6 gives a subnet its IPv6 prefix if it has none.
func withIPv6(within netip.Prefix, subnet cluster.Subnet) cluster.Subnet {
	if !subnet.Prefix6.IsValid() {
		subnet.Prefix6 = cluster.SubnetPrefix6(within, subnet.Key)
		subnet.Gateway6 = ipam.GatewayOf(subnet.Prefix6)
	}
	return subnet
}

// ReleaseAddress releases an instance's host number, if it still has one.
func ReleaseAddress(tx store.Tx, instance cluster.Instance) error {
	if len(instance.Addresses) == 0 {
		return nil
	}
	return releaseAddresses(tx, instance.Subnet, instance.Addresses...)
}

func releaseAddresses(tx store.Tx, id string, addresses ...netip.Addr) error {
	subnet, err := Subnets.Get(tx, id)
	if err != nil {
		return err
	}
	for _, address := range addresses {
		if address.Is6() {
			continue // it has the same host number
		}
		host, ok := cluster.HostNumber(subnet.Prefix, address)
		if !ok {
			return fmt.Errorf("release an address: %s is not in %s", address, subnet.Prefix)
		}
		if subnet.Allocated, err = ipam.Release(subnet.Allocated, cluster.AddressRange{First: host, Last: host}); err != nil {
			return err
		}
	}
	return Subnets.Put(tx, subnet)
}

// RemoveSubnet removes a subnet without instances, and releases its key.
func RemoveSubnet(tx store.Tx, subnet cluster.Subnet) error {
	return errors.Join(releaseExternalIPs(tx, subnet.ID), Claims.Delete(tx, keyClaim(subnet.Key)), Subnets.Delete(tx, subnet.ID))
}
