package kernel

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/dhcp"
	"github.com/ciaocloud/ciao/cluster/network/netns"
)

// TryLease finds out whether CNCIs can have addresses of their own on a link of a machine: it takes
// a lease as they would, and gives it back. The error says why not. host is the path of the
// machine's namespace; empty is the process's own.
//
// Its macvlan is in a namespace without a name, so both end with the process. The MAC is always the
// same for a link, so the next attempt gives back a lease that a killed one has kept.
func TryLease(ctx context.Context, host, link string) error {
	machine, err := openMachine(host)
	if err != nil {
		return err
	}
	defer machine.close()
	own, _, err := (&machineAddress{links: machine.links, link: link}).look()
	if err != nil {
		return err
	}
	parent, err := machine.links.LinkByName(link)
	if err != nil {
		return err
	}
	namespace, err := netns.New()
	if err != nil {
		return err
	}
	defer namespace.Close()
	defer emptyNamespace(namespace) // the kernel would do it only a while later
	inside := func(f func() error) error { return netns.Inside(namespace, f) }
	// it fails only where there is no IPv6 to silence
	_ = inside(func() error { return os.WriteFile("/proc/sys/net/ipv6/conf/default/disable_ipv6", []byte("1"), 0) })
	client := dhcp.Client{Link: network.Underlay, MAC: network.UnderlayMAC("", parent.Attrs().HardwareAddr.String()), Inside: inside}
	for {
		err = addUnderlay(machine.namespace, namespace, link, client.MAC, "")
		if !errors.Is(err, unix.EADDRINUSE) || ctx.Err() != nil {
			break
		}
		time.Sleep(20 * time.Millisecond) // the link of a killed attempt is about to go
	}
	if err != nil {
		return fmt.Errorf("%s takes no further MAC address (%w)", link, err)
	}
	lease, err := client.Acquire(ctx, netip.Addr{})
	if err != nil {
		return fmt.Errorf("no DHCP server on %s grants a further address", link)
	}
	if lease.Address.Addr() == own.Addr() { // which must not be released
		return fmt.Errorf("the DHCP server on %s grants only the machine's own address", link)
	}
	if err := client.Release(lease); err != nil {
		return err
	}
	switch {
	case !lease.Address.Contains(own.Addr()):
		return fmt.Errorf("the DHCP server on %s grants %s, which is not in the network of %s", link, lease.Address, own.Addr())
	case !lease.Router.IsValid():
		return fmt.Errorf("the DHCP server on %s names no router", link)
	}
	return nil
}
