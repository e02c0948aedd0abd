package state

import (
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/network/ipam"
)

// Where CNCIs have no addresses of their own, the published ports of all subnets are ports of the
// machines, so no number may lead to two instances of the cluster. Each instance that needs chosen
// numbers gets a block of them: first those of its workload's ports, then that of its SSH server.
// Elsewhere an instance gets a block only if a named port is among those of its address.
const (
	portBlock      = cluster.MaxChosenPorts + 1
	firstBlockPort = cluster.FirstChosenPort
	portBlocks     = (1<<15 - firstBlockPort) / portBlock // above, programs of the machines get theirs (ip_local_port_range)
	endOfBlocks    = firstBlockPort + portBlocks*portBlock
)

func blockClaim(first uint16) string { return "ports/" + strconv.Itoa(int(first)) }

// MaxPortBlocks is how many blocks one tenant can get. It gets one more only while it has fewer
// than portShare times as many as are free, so that it cannot take all.
const (
	MaxPortBlocks = (portBlocks*portShare + portShare) / (portShare + 1)
	portShare     = 4
)

// portHolders counts the instances that have a block: by block, by tenant and in all.
var portHolders = store.Index[cluster.Instance]{
	Name: "port-blocks",
	Keys: func(i cluster.Instance) []string {
		if i.FirstPort == 0 {
			return nil
		}
		return []string{blockClaim(i.FirstPort), i.Tenant, everyTenant}
	},
	Weigh: func(cluster.Instance, int64) store.Tally { return store.Tally{Rows: 1} },
}

const everyTenant = "*"

// hasShare reports whether a tenant has all the blocks that it may have.
func hasShare(r store.Reader, tenant string) bool {
	held := func(by string) int64 { return Instances.Tally(r, portHolders.Name, by).Rows }
	return held(tenant) >= portShare*(portBlocks-held(everyTenant))
}

// highPorts indexes the owners of named ports that can collide with automatic ones, by their subnet
// and under everyTenant.
func highPorts[T any](of func(T) (subnet string, owner portOwner)) store.Index[T] {
	return store.Index[T]{Name: byHighPorts, Keys: func(row T) []string {
		if subnet, owner := of(row); slices.ContainsFunc(owner.ports, isHigh) {
			return append(known(subnet), everyTenant)
		}
		return nil
	}}
}

const byHighPorts = "high-ports"

var (
	highInstancePorts = highPorts(func(i cluster.Instance) (string, portOwner) { return i.Subnet, instancePorts(i) })
	highServicePorts  = highPorts(func(s cluster.Service) (string, portOwner) { return s.Subnet, servicePorts(s) })
)

// namesHighPorts reports whether anything in the cluster names such a port.
func namesHighPorts(r store.Reader) bool {
	return len(portsToAvoid(r, cluster.Instance{}, true)) > 0
}

// portsToAvoid are the named ports that an instance's automatic ones must avoid.
func portsToAvoid(r store.Reader, i cluster.Instance, onMachines bool) []cluster.PortSpec {
	scope := i.Subnet
	if onMachines {
		scope = everyTenant
	}
	ports := namedPorts(i.Spec)
	for _, owner := range highPortOwners(r, scope) {
		if onMachines || owner.tenant == i.Tenant {
			ports = append(ports, owner.ports...)
		}
	}
	return slices.DeleteFunc(ports, func(p cluster.PortSpec) bool { return !isHigh(p) })
}

// highPortOwners lists the owners under a key of highPorts, and all batches.
func highPortOwners(r store.Reader, scope string) (owners []portOwner) {
	for service := range Services.By(r, byHighPorts, scope) {
		owners = append(owners, servicePorts(service))
	}
	for instance := range Instances.By(r, byHighPorts, scope) {
		owners = append(owners, instancePorts(instance))
	}
	for batch := range Batches.All(r) {
		owners = append(owners, instancePorts(batch.Template))
	}
	return owners
}

// maxNamedBlocks is how many blocks of the machines one tenant's named ports may make unusable. It
// is less than what MaxPortBlocks leaves to the other tenants.
const maxNamedBlocks = 512

// checkNamedBlocks keeps a tenant from naming the ports that others need for SSH and chosen ports.
func (o portOwner) checkNamedBlocks(r store.Reader) error {
	blocks := map[int]bool{}
	add := func(ports []cluster.PortSpec) {
		for _, p := range ports {
			for port := max(p.Published, firstBlockPort); port < min(p.Published+p.Count(), endOfBlocks); port++ {
				blocks[(port-firstBlockPort)/portBlock] = true
			}
		}
	}
	if add(o.ports); len(blocks) == 0 {
		return nil
	}
	for _, other := range highPortOwners(r, everyTenant) {
		if other.tenant == o.tenant && (o.id == "" || o.id != other.id) {
			add(other.ports)
		}
	}
	if len(blocks) > maxNamedBlocks {
		return fmt.Errorf("ports of the machines: %w: the tenant has its share of those from %d to %d, which all tenants need for automatic ports; publish lower or higher ones",
			cluster.ErrConflict, firstBlockPort, endOfBlocks-1)
	}
	return nil
}

// DrawPorts gives a new or revised instance a block of numbers, if it needs one and one is left for
// its tenant. Without one, its ports are not published. An instance keeps its numbers unless one of
// them is named.
func DrawPorts(tx store.Tx, i *cluster.Instance, onMachines bool) error {
	if !needsAutomaticPorts(*i) {
		return nil
	}
	if onMachines {
		_, _ = Claims.Get(tx, namedPortsClaim) // to conflict with a transaction that names a port
	}
	named, prefix := portsToAvoid(tx, *i, onMachines), netip.Prefix{}
	if len(named) > 0 {
		for subnet := range Subnets.By(tx, ByTenant, i.Tenant) { // Get would count as an operation
			if subnet.ID == i.Subnet {
				prefix = subnet.Prefix
			}
		}
	}
	collides := func(p cluster.PortSpec) bool { return slices.ContainsFunc(named, p.Meets) }
	if (i.FirstPort != 0 || !onMachines) && !slices.ContainsFunc(automaticPorts(*i, prefix), collides) {
		return nil
	}
	if i.Replaces == "" && i.FirstPort == 0 && hasShare(tx, i.Tenant) {
		return nil
	}
	lowest := firstBlockPort
	if !onMachines { // above the chosen ports of all the subnet's addresses
		lowest = int(chosenPort(uint32(ipam.Capacity(prefix))+ipam.Gateway+1, 0))
	}
	for first := range freeBlocks(tx, lowest) {
		block := cluster.PortSpec{Port: 1, Last: portBlock, Protocol: cluster.TCP, Address: cluster.AtCNCI, Published: int(first)}
		if collides(block) {
			continue
		}
		if block.Protocol = cluster.UDP; collides(block) {
			continue
		}
		if err := Claims.Create(tx, Claim{Key: blockClaim(first), Owner: i.ID}); !errors.Is(err, store.ErrExists) {
			err = errors.Join(err, ReleasePorts(tx, *i))
			i.FirstPort = first
			return err
		}
	}
	return nil
}

// freeBlocks yields the first ports of unused blocks from lowest on. It begins at random, so that
// concurrent transactions seldom conflict, but near the bottom, so that well-known ports such as
// 22000, 25565 and 27017 stay free for as long as possible.
func freeBlocks(r store.Reader, lowest int) iter.Seq[uint16] {
	const spread = 400
	held := int(Instances.Tally(r, portHolders.Name, everyTenant).Rows)
	start := (lowest-firstBlockPort)/portBlock + rand.IntN(spread+2*held)
	return func(yield func(uint16) bool) {
		for n := range portBlocks {
			first := uint16(firstBlockPort + (start+n)%portBlocks*portBlock)
			// Reading the claim of each block that is taken would overflow the transaction.
			if int(first) >= lowest && Instances.Tally(r, portHolders.Name, blockClaim(first)).Rows == 0 && !yield(first) {
				return
			}
		}
	}
}

// ReleasePorts gives back the numbers of an instance that is removed.
func ReleasePorts(tx store.Tx, i cluster.Instance) error {
	if i.FirstPort == 0 {
		return nil
	}
	return Claims.Delete(tx, blockClaim(i.FirstPort))
}

// namedPortsClaim is written by every transaction that names ports of the machines, so that two
// concurrent ones conflict.
const namedPortsClaim = "named-ports"
