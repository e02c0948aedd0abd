package state

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Where CNCIs have no addresses of their own, the published ports of all subnets are ports of the
// machines, so no number may lead to two instances of the cluster. Each instance that needs chosen
// numbers gets a block of them: first those of its workload's ports, then that of its SSH server.
const (
	portBlock      = cluster.MaxChosenPorts + 1
	firstBlockPort = cluster.FirstChosenPort
	portBlocks     = (1<<15 - firstBlockPort) / portBlock // above, programs of the machines get theirs (ip_local_port_range)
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

// DrawPorts gives an instance a block of numbers, if it needs one and one is left for its tenant.
// Without one, its ports are not published.
func DrawPorts(tx store.Tx, i *cluster.Instance) error {
	needed := i.Kind == cluster.KindVM
	for _, port := range i.Spec.Ports {
		needed = needed || port.Chosen()
	}
	if !needed || i.Replaces == "" && hasShare(tx, i.Tenant) {
		return nil
	}
	start := rand.IntN(portBlocks)
	for n := range portBlocks {
		first := uint16(firstBlockPort + (start+n)%portBlocks*portBlock)
		// Reading the claim of each block that is taken would overflow the transaction.
		if Instances.Tally(tx, portHolders.Name, blockClaim(first)).Rows > 0 {
			continue
		}
		if err := Claims.Create(tx, Claim{Key: blockClaim(first), Owner: i.ID}); !errors.Is(err, store.ErrExists) {
			i.FirstPort = first
			return err
		}
	}
	return nil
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

// takeOnMachines refuses ports that anything else in the cluster has.
func (o portOwner) takeOnMachines(tx store.Tx) error {
	refuse := func(other portOwner) error {
		p, taken := o.shares(other)
		if !taken {
			return nil
		}
		whose := "another tenant has it"
		if other.tenant == o.tenant {
			whose = "it is forwarded to " + other.what
		}
		return fmt.Errorf("port %d/%s of the machines: %w: %s; use a workload with another published port, or none", p.Published, p.Protocol, cluster.ErrConflict, whose)
	}
	for other := range Services.All(tx) {
		if err := refuse(servicePorts(other)); err != nil {
			return err
		}
	}
	for other := range Instances.All(tx) {
		if err := refuse(instancePorts(other)); err != nil {
			return err
		}
	}
	for batch := range Batches.All(tx) {
		if err := refuse(instancePorts(batch.Template)); err != nil {
			return err
		}
	}
	return Claims.Put(tx, Claim{Key: namedPortsClaim, Owner: o.tenant})
}
