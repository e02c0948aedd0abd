package netplugin

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"sync"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/network/netns"
)

// DockerResolver is the address of Docker's embedded DNS server. Configuration files, such as those
// of nginx, often hard-code it.
const DockerResolver = "127.0.0.11"

const (
	dnsPort       = 53
	loopbackIndex = 1 // in every namespace
)

// redirectDNS redirects the current namespace's queries for DockerResolver to the gateway. No
// process is involved, so names resolve while the launcher is down, and port 53 stays free for a
// server in the container.
func redirectDNS(e Endpoint) error {
	resolver := net.ParseIP(DockerResolver).To4()
	// This route gives the queries the container's address as their source. A loopback source would
	// need route_localnet, which exposes the container's loopback services to its neighbours.
	err := netlink.RouteAdd(&netlink.Route{
		Table:     unix.RT_TABLE_LOCAL,
		Type:      unix.RTN_LOCAL,
		Scope:     netlink.SCOPE_HOST,
		LinkIndex: loopbackIndex,
		Dst:       &net.IPNet{IP: resolver, Mask: net.CIDRMask(32, 32)},
		Src:       e.Address.Addr().AsSlice(),
	})
	if err != nil {
		return fmt.Errorf("add the route to %s: %w", resolver, err)
	}
	return translateDNS(e.Gateway)
}

// CanRedirectDNS reports whether the kernel has nftables NAT, which [Ticket.DockerDNS] needs.
var CanRedirectDNS = sync.OnceValue(func() bool {
	scratch, err := netns.New()
	if err != nil {
		return false
	}
	defer scratch.Close()
	return netns.Inside(scratch, func() error { return translateDNS(netip.IPv4Unspecified()) }) == nil
})

// translateDNS adds the NAT rules of redirectDNS.
func translateDNS(gateway netip.Addr) error {
	resolver := net.ParseIP(DockerResolver).To4()
	conn, err := nftables.New()
	if err != nil {
		return err
	}
	table := conn.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: "ciao"})
	chain := conn.AddChain(&nftables.Chain{
		Table:    table,
		Name:     "dns",
		Type:     nftables.ChainTypeNAT,
		Hooknum:  nftables.ChainHookOutput,
		Priority: nftables.ChainPriorityNATDest,
	})
	for _, protocol := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
		// In nft syntax: ip daddr RESOLVER PROTOCOL dport 53 dnat to GATEWAY
		conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: 16, Len: 4},
			&expr.Cmp{Register: 1, Data: resolver},
			&expr.Meta{Register: 1, Key: expr.MetaKeyL4PROTO},
			&expr.Cmp{Register: 1, Data: []byte{protocol}},
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
			&expr.Cmp{Register: 1, Data: binary.BigEndian.AppendUint16(nil, dnsPort)},
			&expr.Immediate{Register: 1, Data: gateway.AsSlice()},
			&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1},
		}})
	}
	if err := conn.Flush(); err != nil {
		return fmt.Errorf("redirect %s to the gateway: %w", resolver, err)
	}
	return nil
}
