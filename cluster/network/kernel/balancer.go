package kernel

import (
	"net"
	"net/netip"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network"
)

// virtualLabel marks virtual addresses on the link to the subnet. dnsmasq chooses addresses by
// their label, so it opens no sockets for these.
const virtualLabel = network.SubnetLink + ":vip"

// followServices does what the rules alone do not when services have changed. own is the CNCI's
// address on the underlay.
func (c *CNCI) followServices(wanted network.CNCI, own netip.Addr) error {
	before := c.opened.services
	if network.KeepsFlows(before, wanted.Services) { // dumping the flows scans the whole node's table
		c.opened.services = wanted.Services
		return nil
	}
	if err := c.announceVirtual(before, wanted); err != nil {
		c.config.Log.Warn("cannot announce virtual addresses; instances have to ask for them", "err", err)
	}
	stale := wanted.StaleFlows(own)
	filter := staleFlows(func(client netip.Addr, to, server netip.AddrPort) bool { return stale(client, to, server.Addr()) })
	if err := c.opened.space.deleteFlows(unix.AF_INET, filter); err != nil {
		return cluster.Wrap(err, "forget the UDP flows of removed backends")
	}
	c.opened.services = wanted.Services
	return nil
}

// announceVirtual corrects the instances' ARP caches. A new virtual address may have been an
// instance's, and a removed one may become an instance's, whose MAC follows from the address.
func (c *CNCI) announceVirtual(before []network.Service, wanted network.CNCI) error {
	gateway := network.MACOf(wanted.Subnet.Gateway)
	owners := map[netip.Addr]net.HardwareAddr{}
	for _, s := range wanted.Services {
		owners[s.Address] = gateway
	}
	for _, s := range before {
		if owners[s.Address] != nil {
			delete(owners, s.Address)
		} else {
			owners[s.Address] = network.MACOf(s.Address)
		}
	}
	if len(owners) == 0 {
		return nil
	}
	conn, _, err := listen(c.opened.namespace, network.SubnetLink, inquiryOf(wanted.Subnet.Gateway))
	if err != nil {
		return err
	}
	defer conn.Close()
	for address, owner := range owners {
		frame := arpRequest(owner, address, address)
		copy(frame[len(etherBroadcast):], gateway) // the frame's source, which bridges learn
		if _, err := conn.WriteTo(frame, &packet.Addr{HardwareAddr: etherBroadcast}); err != nil {
			return err
		}
	}
	return nil
}

// staleFlows is a conntrack filter for UDP flows. server is their destination after translation.
type staleFlows func(client netip.Addr, to, server netip.AddrPort) bool

func (stale staleFlows) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool {
	address := func(ip net.IP) netip.Addr {
		a, _ := netip.AddrFromSlice(ip)
		return a.Unmap()
	}
	request := flow.Forward
	return request.Protocol == unix.IPPROTO_UDP &&
		stale(address(request.SrcIP), netip.AddrPortFrom(address(request.DstIP), request.DstPort), netip.AddrPortFrom(address(flow.Reverse.SrcIP), flow.Reverse.SrcPort))
}
