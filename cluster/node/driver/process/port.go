package process

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// portName is the name of the port inside a process's namespace.
const portName = "eth0"

// settings apply to every process's network namespace. As in the Docker Engine's, ping and the
// well-known TCP ports do not need root (icmp(7); kernel, networking/ip-sysctl).
var settings = map[string]string{
	"/proc/sys/net/ipv4/ping_group_range":           "0 2147483647",
	"/proc/sys/net/ipv4/ip_unprivileged_port_start": "0",
}

// connect makes the instance's network namespace, which lasts as long as the instance, and
// configures the port in it.
func (d *Driver) connect(id string, n driver.Network) error {
	namespace, err := netns.Make(d.Group(id), func(*os.File) error { return nil })
	if err != nil {
		return err
	}
	defer namespace.Close()
	fresh, err := take(n.Port, namespace)
	if err != nil {
		return err
	}
	return cluster.Wrap(netns.Inside(namespace, func() error { return configure(n, fresh) }), "configure the port %s", n.Port)
}

// take moves a new port into the namespace. After an earlier start the port is there already.
func take(port string, namespace *os.File) (fresh bool, err error) {
	link, err := netlink.LinkByName(port)
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		return false, nil
	}
	if err == nil {
		err = netlink.LinkSetNsFd(link, int(namespace.Fd()))
	}
	return err == nil, cluster.Wrap(err, "take the port %s", port)
}

// configure runs inside the namespace.
func configure(n driver.Network, fresh bool) error {
	for name, value := range settings {
		if err := os.WriteFile(name, []byte(value), 0); err != nil {
			return err
		}
	}
	loopback, err := netlink.LinkByName("lo")
	if err != nil {
		return err
	}
	if err := netlink.LinkSetUp(loopback); err != nil {
		return err
	}
	link, err := adopt(n, fresh)
	if err != nil {
		return err
	}
	mac, err := net.ParseMAC(n.MAC)
	if err != nil {
		return fmt.Errorf("%w: %w", cluster.ErrInvalid, err)
	}
	if err := netlink.LinkSetHardwareAddr(link, mac); err != nil {
		return err
	}
	if n.MTU > 0 {
		if err := netlink.LinkSetMTU(link, n.MTU); err != nil {
			return err
		}
	}
	if ipv6() { // do not take routers from neighbours' advertisements
		if err := os.WriteFile("/proc/sys/net/ipv6/conf/"+portName+"/accept_ra", []byte("0"), 0); err != nil {
			return err
		}
	}
	if ipv6() && !n.Gateway6.IsValid() { // not even a link-local address
		if err := os.WriteFile("/proc/sys/net/ipv6/conf/"+portName+"/disable_ipv6", []byte("1"), 0); err != nil {
			return err
		}
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return err
	}
	return address(link, n)
}

// adopt finds the port and gives it its name.
func adopt(n driver.Network, fresh bool) (netlink.Link, error) {
	old, err := netlink.LinkByName(portName)
	if err == nil && !fresh {
		return old, nil
	}
	if err == nil { // its other end is gone, or is about to go
		if err := netlink.LinkDel(old); err != nil && !errors.Is(err, unix.ENODEV) {
			return nil, err
		}
	}
	link, err := netlink.LinkByName(n.Port)
	if err != nil {
		return nil, fmt.Errorf("%w: the port does not exist: %w", cluster.ErrUnavailable, err)
	}
	return link, netlink.LinkSetName(link, portName)
}

// address gives the port its addresses and the routes to the gateways, for both families.
func address(link netlink.Link, n driver.Network) error {
	for _, place := range n.Places() {
		if !place.Address.IsValid() || place.Address.Addr().Is6() && !ipv6() {
			continue
		}
		// Nobody else can have the address, so duplicate detection would only cost time.
		wanted := &netlink.Addr{IPNet: ipNet(place.Address), Flags: unix.IFA_F_NODAD}
		if err := netlink.AddrReplace(link, wanted); err != nil {
			return fmt.Errorf("add %s: %w", place.Address.Addr(), err)
		}
	}
	for _, gateway := range []netip.Addr{n.Gateway, n.Gateway6} {
		if !gateway.IsValid() || gateway.Is6() && !ipv6() {
			continue
		}
		if err := netlink.RouteReplace(&netlink.Route{LinkIndex: link.Attrs().Index, Gw: gateway.AsSlice()}); err != nil {
			return fmt.Errorf("add the route by %s: %w", gateway, err)
		}
	}
	return nil
}

// ipv6 says whether the node's kernel has IPv6.
func ipv6() bool {
	_, err := os.Stat("/proc/sys/net/ipv6")
	return err == nil
}

func ipNet(prefix netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: prefix.Addr().AsSlice(), Mask: net.CIDRMask(prefix.Bits(), prefix.Addr().BitLen())}
}
