package netplugin

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/network/netns"
)

// inside is the name of a port in its container.
const inside = "eth0"

// plug moves a port into a namespace and configures it as the engine would. It returns the link's
// index there, also if the configuration failed.
func plug(ticket Ticket, namespace *os.File) (index int, err error) {
	port := ticket.Endpoint.Port
	link, err := netlink.LinkByName(port)
	if err == nil {
		err = netlink.LinkSetNsFd(link, int(namespace.Fd()))
	}
	if err != nil {
		return 0, fmt.Errorf("move the link %s: %w", port, err)
	}
	err = netns.Inside(namespace, func() error {
		link, err := netlink.LinkByName(port)
		if err != nil {
			return err
		}
		index = link.Attrs().Index
		return configure(link, ticket)
	})
	if err != nil {
		return index, fmt.Errorf("configure the link %s: %w", port, err)
	}
	return index, nil
}

func configure(link netlink.Link, ticket Ticket) error {
	e := ticket.Endpoint
	mac, err := net.ParseMAC(e.MAC)
	if err != nil {
		return err
	}
	if err := errors.Join(netlink.LinkSetName(link, inside), netlink.LinkSetHardwareAddr(link, mac)); err != nil {
		return err
	}
	link.Attrs().Name = inside
	six := e.Address6.IsValid()
	if err := errors.Join(setIPv6(inside, six), setIPv6("lo", six || ticket.Loopback6)); err != nil {
		return err
	}
	err = addAddress(link, e.Address, 0)
	if err == nil && six {
		err = addAddress(link, e.Address6, unix.IFA_F_NODAD) // the controller assigns each only once
	}
	if err == nil {
		err = netlink.LinkSetUp(link)
	}
	for _, gateway := range []netip.Addr{e.Gateway, e.Gateway6} {
		if err == nil && gateway.IsValid() {
			err = netlink.RouteAdd(&netlink.Route{LinkIndex: link.Attrs().Index, Gw: gateway.AsSlice()})
		}
	}
	if err == nil && ticket.DockerDNS {
		err = redirectDNS(e)
	}
	return err
}

func addAddress(link netlink.Link, address netip.Prefix, flags int) error {
	mask := net.CIDRMask(address.Bits(), address.Addr().BitLen())
	return netlink.AddrAdd(link, &netlink.Addr{IPNet: &net.IPNet{IP: address.Addr().AsSlice(), Mask: mask}, Flags: flags})
}

// setIPv6 succeeds on a kernel without IPv6.
func setIPv6(link string, enabled bool) error {
	value := "1"
	if enabled {
		value = "0"
	}
	err := os.WriteFile("/proc/sys/net/ipv6/conf/"+link+"/disable_ipv6", []byte(value), 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// unplug moves a port back. The kernel drops its addresses and routes.
func unplug(h holder, from, to *os.File) error {
	return netns.Inside(from, func() error {
		link, err := netlink.LinkByIndex(h.Index)
		if err != nil {
			return err
		}
		if err := errors.Join(netlink.LinkSetDown(link), netlink.LinkSetName(link, h.Port)); err != nil {
			return err
		}
		return netlink.LinkSetNsFd(link, int(to.Fd()))
	})
}
