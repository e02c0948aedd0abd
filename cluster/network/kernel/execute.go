package kernel

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"os"
	"strconv"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/netns"
)

// Execute implements network.Kernel.
func (s *space) Execute(ctx context.Context, steps []network.Step) error {
	e := executor{space: s, index: map[string]int{}, behind: map[string]net.HardwareAddr{}}
	for len(steps) > 0 {
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("change the network: %w: %w", cluster.ErrTimeout, context.Cause(ctx))
		}
		taken, err := e.delLinks(steps)
		if taken == 0 {
			taken, err = 1, e.take(steps[0])
		}
		if err != nil {
			return network.Unavailable(steps[0].String(), err)
		}
		steps = steps[taken:]
	}
	return nil
}

// executor takes steps. It remembers the indexes of links, so that a port needs no look-ups.
type executor struct {
	*space
	index  map[string]int
	behind map[string]net.HardwareAddr // the MAC at the other end of each veth that it has added
	others map[int]string              // see farNamespaces
}

func (e *executor) take(step network.Step) error {
	switch step := step.(type) {
	case network.Setting:
		return netns.Inside(e.namespace, func() error { return os.WriteFile("/proc/sys/"+step.Name, []byte(step.Value), 0) })
	case network.AddLink:
		return e.addLink(step.Link)
	case network.SetLink:
		return e.setLink(step)
	case network.AddAddress:
		return e.addAddress(step.Address)
	case network.DelAddress:
		return e.delAddress(step.Address)
	case network.AddForward:
		// appended, because the zero MAC has an entry for each peer
		return ignore(e.changeForward(step.Forward, e.links.NeighAppend), unix.EEXIST)
	case network.DelForward:
		return ignore(e.changeForward(step.Forward, e.links.NeighDel), unix.ENOENT)
	case network.Filter:
		return e.changeTables(step.Changes)
	}
	return fmt.Errorf("unknown step %T", step)
}

func ignore(err error, class unix.Errno) error {
	if errors.Is(err, class) {
		return nil
	}
	return err
}

// link finds a link by its name, or returns a stand-in with its index, which is enough for most
// requests.
func (e *executor) link(name string) (netlink.Link, error) {
	if index, ok := e.index[name]; ok {
		return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: name, Index: index}}, nil
	}
	link, err := e.links.LinkByName(name)
	if err != nil {
		return nil, err
	}
	e.index[name] = link.Attrs().Index
	return link, nil
}

// delLinks removes the links of the leading DelLink steps and returns how many there were.
func (e *executor) delLinks(steps []network.Step) (taken int, err error) {
	var links []netlink.Link
	for _, step := range steps {
		del, ok := step.(network.DelLink)
		if !ok {
			break
		}
		taken++
		link, err := e.link(del.Name)
		if errors.As(err, new(netlink.LinkNotFoundError)) {
			continue
		}
		if err != nil {
			return taken, err
		}
		delete(e.index, del.Name)
		links = append(links, link)
	}
	return taken, deleteLinks(e.namespace, e.links, links)
}

func (e *executor) addLink(wanted network.Link) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.MTU = wanted.Name, wanted.MTU
	mac, err := parseMAC(wanted.MAC)
	if err != nil {
		return err
	}
	attrs.HardwareAddr = mac
	switch wanted.Kind {
	case network.LinkBridge:
		// Multicast snooping would need a querier, and tenants' multicast traffic is small, so
		// flood it.
		return e.links.LinkAdd(&netlink.Bridge{LinkAttrs: attrs, MulticastSnooping: new(bool)})
	case network.LinkVXLAN:
		return e.addVXLAN(attrs, wanted)
	case network.LinkVeth:
		return e.addVeth(attrs, wanted)
	case network.LinkTap:
		return e.addTap(attrs)
	}
	return fmt.Errorf("unknown kind of link %q", wanted.Kind)
}

// maxAskers bounds what the tunnel for echoes remembers of other machines.
const maxAskers = 1 << 16

func (e *executor) addVXLAN(attrs netlink.LinkAttrs, wanted network.Link) error {
	tunnel := &netlink.Vxlan{LinkAttrs: attrs, VxlanId: int(wanted.Key), SrcAddr: wanted.Local.AsSlice(), Port: int(wanted.Port), Learning: false}
	if wanted.Name == network.EchoLink { // it answers whoever has asked
		tunnel.Learning, tunnel.Limit = true, maxAskers
	}
	if e.machine != nil {
		return e.addMachineVXLAN(tunnel)
	}
	underlay, err := e.link(network.Underlay)
	if err != nil {
		return err
	}
	tunnel.VtepDevIndex = underlay.Attrs().Index
	return e.links.LinkAdd(tunnel)
}

// addMachineVXLAN makes a device in the machine's namespace, where its socket stays, and moves it
// to the node's in the same request. The machine's routes say how its datagrams leave.
func (e *executor) addMachineVXLAN(tunnel *netlink.Vxlan) error {
	tunnel.Namespace = netlink.NsFd(e.namespace.Fd())
	err := e.machine.links.LinkAdd(tunnel)
	if errors.Is(err, unix.EEXIST) {
		// the kernel allows a key once for all namespaces whose tunnels end there
		return fmt.Errorf("the machine already has a tunnel with the key %d, perhaps of an earlier node; remove that node's namespace (`ip netns`): %w", tunnel.VxlanId, cluster.ErrConflict)
	}
	return err
}

// addVeth makes both ends in one request, each in its own namespace. So no end is ever in the wrong
// place, and deleting the node's end deletes the other one, wherever that is.
func (e *executor) addVeth(attrs netlink.LinkAttrs, wanted network.Link) error {
	mac, err := parseMAC(wanted.Peer.MAC)
	if err != nil {
		return err
	}
	far, err := e.openFar(wanted.Peer)
	if err != nil {
		return err
	}
	defer far.close()
	veth := &netlink.Veth{LinkAttrs: attrs, PeerName: wanted.Peer.Name, PeerHardwareAddr: mac, PeerMTU: uint32(wanted.MTU),
		PeerNamespace: netlink.NsFd(far.namespace.Fd())}
	err = e.links.LinkAdd(veth)
	if errors.Is(err, unix.EEXIST) {
		err = e.replaceStray(veth, wanted, far)
	}
	if err != nil {
		return err
	}
	e.index[wanted.Name], e.behind[wanted.Name] = veth.Index, mac
	end, err := far.links.LinkByName(wanted.Peer.Name)
	if err != nil {
		return err
	}
	return far.links.LinkSetAlias(end, wanted.Alias)
}

// far is the namespace of the other ends of some veths.
type far struct {
	namespace *os.File
	links     *netlink.Handle
	close     func()
}

// openFar opens the namespace of a veth's other end. It makes that of a CNCI, so that the CNCI is
// connected from the beginning.
func (e *executor) openFar(peer network.Peer) (far, error) {
	if peer.CNCI == "" && peer.Forwarder == "" && !peer.Ingress {
		if e.engine == nil {
			return far{}, fmt.Errorf("this node has no engine for containers: %w", cluster.ErrInvalid)
		}
		return far{e.engine, e.engines, func() {}}, nil
	}
	open := func() (*os.File, error) { return e.cnci(peer.CNCI) }
	if peer.Ingress {
		open = e.ingress
	} else if peer.Forwarder != "" {
		open = func() (*os.File, error) { return e.forwarder(peer.Forwarder) }
	}
	namespace, err := open()
	if err != nil {
		return far{}, err
	}
	links, err := openHandle(namespace, unix.NETLINK_ROUTE)
	if err != nil {
		return far{}, errors.Join(err, namespace.Close())
	}
	return far{namespace, links, func() { links.Close(); namespace.Close() }}, nil
}

// replaceStray removes a link with the name of the other end if it is ours. It is left over from a
// port that was lost.
func (e *executor) replaceStray(veth *netlink.Veth, wanted network.Link, far far) error {
	stray, err := far.links.LinkByName(wanted.Peer.Name)
	if err != nil {
		return err
	}
	if stray.Type() != "veth" || stray.Attrs().Alias != wanted.Alias {
		return fmt.Errorf("the namespace of the port's other end has a link %s that does not belong to ciao; remove it: %w", wanted.Peer.Name, cluster.ErrConflict)
	}
	if err := far.links.LinkDel(stray); err != nil {
		return err
	}
	return e.links.LinkAdd(veth)
}

// addTap makes a persistent tap. Whoever starts the machine opens it.
func (e *executor) addTap(attrs netlink.LinkAttrs) error {
	return netns.Inside(e.namespace, func() error {
		if err := netlink.LinkAdd(&netlink.Tuntap{LinkAttrs: netlink.LinkAttrs{Name: attrs.Name}, Mode: netlink.TUNTAP_MODE_TAP}); err != nil {
			return err
		}
		link, err := netlink.LinkByName(attrs.Name)
		if err != nil {
			return err
		}
		return netlink.LinkSetMTU(link, attrs.MTU)
	})
}

func (e *executor) setLink(step network.SetLink) error {
	link, err := e.link(step.Name)
	if err != nil {
		return err
	}
	switch step.Attribute {
	case network.LinkAlias:
		return e.links.LinkSetAlias(link, step.Value)
	case network.LinkMTU:
		mtu, err := strconv.Atoi(step.Value)
		if err == nil { // first, because only this end is compared
			err = e.setFarMTU(step.Name, mtu)
		}
		if err != nil {
			return err
		}
		return e.links.LinkSetMTU(link, mtu)
	case network.LinkMAC:
		mac, err := parseMAC(step.Value)
		if err != nil {
			return err
		}
		return e.links.LinkSetHardwareAddr(link, mac)
	case network.LinkState:
		return e.links.LinkSetUp(link)
	case network.LinkMaster:
		return e.setMaster(link, step.Value)
	}
	return fmt.Errorf("unknown attribute %q", step.Attribute)
}

func (e *executor) setMaster(link netlink.Link, name string) error {
	if name == "" {
		return e.links.LinkSetNoMaster(link)
	}
	master, err := e.link(name)
	if err != nil {
		return err
	}
	mac := e.behind[link.Attrs().Name]
	if err := e.links.LinkSetMasterByIndex(link, master.Attrs().Index); err != nil || mac == nil {
		return err
	}
	// The bridge may have learned the MAC on its tunnel, from an earlier instance on another node.
	// It would not deliver to the new one until that sends a frame, which a server may never do.
	return e.links.NeighSet(&netlink.Neigh{
		LinkIndex:    link.Attrs().Index,
		Family:       unix.AF_BRIDGE,
		State:        netlink.NUD_NOARP,
		Flags:        netlink.NTF_MASTER,
		HardwareAddr: mac,
	})
}

// addAddress gives a link an address. With an IPv6 address it first enables IPv6, which is off in
// our namespaces. Addresses there are ours alone, so duplicate detection is not necessary (RFC
// 4862, section 5.4), and a gateway ignores other routers.
func (e *executor) addAddress(address network.Address) error {
	if address.Prefix.Addr().Is4() {
		return e.changeAddress(address, e.links.AddrReplace)
	}
	if address.Link == network.Underlay {
		return e.changeAddress(address, e.addExternal6)
	}
	if err := setIPv6(e.namespace, address.Link, setting{"accept_dad", "0"}, setting{"accept_ra", "0"}, setting{"disable_ipv6", "0"}); err != nil {
		return err
	}
	return e.changeAddress(address, func(link netlink.Link, addr *netlink.Addr) error {
		addr.Flags = unix.IFA_F_NODAD
		return e.links.AddrReplace(link, addr)
	})
}

// addExternal6 gives the link to the underlay an external address. claim has already checked that
// nobody else has it. The CNCI itself does not use it, because it is preferred for no time (RFC
// 6724, rule 3).
func (e *executor) addExternal6(link netlink.Link, addr *netlink.Addr) error {
	if err := setIPv6(e.namespace, network.Underlay, listening...); err != nil {
		return err
	}
	addr.Flags, addr.Label, addr.ValidLft, addr.PreferedLft = unix.IFA_F_NODAD, "", math.MaxUint32, 0
	return e.links.AddrReplace(link, addr)
}

func (e *executor) changeAddress(address network.Address, change func(netlink.Link, *netlink.Addr) error) error {
	link, err := e.link(address.Link)
	if err != nil {
		return err
	}
	wanted := &netlink.Addr{IPNet: prefixNet(address.Prefix)}
	if address.Link == network.Underlay && address.Prefix.Addr().Is4() {
		wanted.Label = externalLabel
	}
	if address.Link == network.SubnetLink && address.Prefix.IsSingleIP() {
		wanted.Label = virtualLabel
	}
	return change(link, wanted)
}

// delAddress also ends the connections to an external address, because their packets would still be
// translated.
func (e *executor) delAddress(address network.Address) error {
	err := ignore(e.changeAddress(address, e.links.AddrDel), unix.EADDRNOTAVAIL)
	if err != nil || address.Link != network.Underlay {
		return err
	}
	external := address.Prefix.Addr()
	return cluster.Wrap(e.endConnections(map[netip.Addr]bool{external: true}, destination), "end the connections of %s", external)
}

func (e *executor) changeForward(forward network.Forward, change func(*netlink.Neigh) error) error {
	link, err := e.link(forward.Link)
	if err != nil {
		return err
	}
	mac, err := parseMAC(forward.MAC)
	if err != nil {
		return err
	}
	return change(&netlink.Neigh{LinkIndex: link.Attrs().Index, Family: unix.AF_BRIDGE, State: netlink.NUD_PERMANENT | netlink.NUD_NOARP,
		Flags: netlink.NTF_SELF, IP: forward.To.AsSlice(), HardwareAddr: mac})
}

func prefixNet(prefix netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: prefix.Addr().AsSlice(), Mask: net.CIDRMask(prefix.Bits(), prefix.Addr().BitLen())}
}

func parseMAC(text string) (net.HardwareAddr, error) {
	if text == "" {
		return nil, nil
	}
	return net.ParseMAC(text)
}
