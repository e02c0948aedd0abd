package daemon

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/kernel"
	"github.com/ciaocloud/ciao/cluster/node/launcher/mesh"
)

// openMesh returns the keeper of the machine's links to the others; nil if it can have none.
func (n node) openMesh(ctx context.Context, of network.NodeNetwork) *mesh.Keeper {
	machine, is := of.(*kernel.Node)
	if !is || n.Config.Network.Isolated || n.Config.Edge.Enabled() {
		return nil
	}
	site := network.MeshSite{Guarded: len(n.Config.Network.Open) > 0, MovePort: movePort(n.Config), StorePort: guardedStorePort(ctx, n.Config)}
	return mesh.Open(mesh.Config{
		File:    n.Config.Launcher.MeshFile(),
		Network: machine.Mesh(site, n.Config.Launcher.WireGuardKeyFile()),
		Public:  n.Config.Network.Public().IsValid(),
		Logger:  n.logger,
	})
}

// encryption returns the step that the node has reached.
func (n node) encryption() cluster.Encryption {
	if n.mesh == nil {
		return ""
	}
	return n.mesh.Encryption()
}

// lookupLimit is how long a name server may delay the launcher's start.
const lookupLimit = 2 * time.Second

// guardedStorePort returns the store's port if it can be limited to members, or zero. If the other
// controllers reach this one through NAT that the cluster does not know of, their connections come
// from unknown addresses too.
func guardedStorePort(ctx context.Context, c config.Cluster) uint16 {
	if !c.Replicated() {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, lookupLimit)
	defer cancel()
	host, service, _ := net.SplitHostPort(c.OwnAddresses().Store) // config has validated it
	port, _ := net.DefaultResolver.LookupPort(ctx, "tcp", service)
	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host) // none after a failure
	own, _ := net.InterfaceAddrs()
	foreign := func(address netip.Addr) bool {
		address = address.Unmap()
		return address.IsLoopback() || address != c.Network.Public() && !slices.ContainsFunc(own, func(a net.Addr) bool {
			prefix, err := netip.ParsePrefix(a.String())
			return err == nil && prefix.Addr() == address
		})
	}
	if len(addresses) == 0 || slices.ContainsFunc(addresses, foreign) {
		return 0
	}
	return uint16(port)
}
