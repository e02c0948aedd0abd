package singlevm

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/require"
)

// The gateway repairs whenever the kernel tells of a change. Where all is as it should be it
// changes nothing, or it would hear of itself for ever.
func TestGatewayIgnoresItsOwnChanges(t *testing.T) {
	require.Root(t)
	require.Command(t, "nft", "iptables")
	s := &Setup{layout: Layout{t.TempDir()}}
	s.firewall = gatewayFirewall(s.layout)
	networktest.NewSpace(t).Do(func() error {
		repair := func() error { return errors.Join(s.makeUnderlay(t.Context()), s.firewall.Apply(t.Context())) }
		if err := repair(); err != nil {
			return err
		}
		for family, groups := range map[int][]uint{
			unix.NETLINK_ROUTE:     {unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV4_ROUTE},
			unix.NETLINK_NETFILTER: {unix.NFNLGRP_NFTABLES},
		} {
			changes, err := nl.Subscribe(family, groups...)
			if err != nil {
				return err
			}
			defer changes.Close()
			if err := repair(); err != nil {
				return err
			}
			if n, _, err := unix.Recvfrom(changes.GetFd(), make([]byte, 4096), unix.MSG_DONTWAIT); !errors.Is(err, unix.EAGAIN) {
				t.Errorf("the kernel tells of a change in family %d: %d bytes, %v", family, n, err)
			}
		}
		return nil
	})
}

// The namespace's default route leads to a link that ends in the namespace, and no packet is sent.
func TestUnderlayIsUnreachableWhileItIsDown(t *testing.T) {
	require.Root(t)
	require.Command(t, "ip")
	s, space := &Setup{}, networktest.NewSpace(t)
	addresses := []string{HostAddress, leaseFirst}
	space.IP("link add out up type veth peer name end")
	space.IP("link set end up")
	space.IP("route add default dev out")
	if hasIPv6() {
		addresses = append(addresses, hostAddress6)
		space.Run("sh", "-c", "echo 0 >/proc/sys/net/ipv6/conf/out/disable_ipv6")
		space.IP("-6 route add default dev out")
	}
	after := func(what string, change func() error, want string) {
		t.Helper()
		space.Do(change)
		for _, address := range addresses {
			space.Do(func() error {
				got, err := exec.Command("ip", "route", "get", address).Output()
				if err != nil {
					got = []byte("unreachable")
				} else if !strings.Contains(string(got), " dev out ") {
					got = []byte("underlay")
				}
				if !strings.Contains(string(got), want) {
					t.Errorf("after %s, %s is routed as %q, want %q", what, address, got, want)
				}
				return nil
			})
		}
	}
	setup := func() error { return s.makeUnderlay(t.Context()) }
	cleanup := func() error { return s.removeUnderlay(t.Context()) }
	boot := func() (err error) {
		for _, command := range bootCommands("ip") {
			err = errors.Join(err, exec.Command(command[0], command[1:]...).Run())
		}
		return err
	}
	after("a setup", setup, "underlay")
	after("the loss of the link", func() error { return removeLink(underlayHost) }, "unreachable")
	after("a cleanup", cleanup, "dev out")
	after("a boot", boot, "unreachable")
	space.Do(func() error { return rangeFree(t.Context()) })
	after("the gateway's start", setup, "underlay")
	after("the second cleanup", cleanup, "dev out")
}
