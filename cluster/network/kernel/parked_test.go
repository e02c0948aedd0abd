package kernel_test

import (
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/require"
)

// The tap of an incoming migration survives passes that do not want it, and then becomes the port.
func TestParkedTap(t *testing.T) {
	m := newMachine(t)
	red := m.tenant("red", 2402)
	tap, err := m.node.OpenTap(t.Context(), network.NodeEnd("machine"))
	require.NoError(t, err)
	defer tap.Close()
	to := red.instance(3)
	address := netip.MustParseAddr("172.16.0.2")
	mac := network.MACOf(address).String()
	const header = 10 // struct virtio_net_hdr
	frame := append(make([]byte, header), ethernet(broadcast, mac, unix.ETH_P_ARP, arp(mac, address, to.address, "arrived"))...)
	if _, err := tap.Write(frame); err == nil {
		t.Error("a parked tap takes frames")
	}
	m.wanted.Ports = append(m.wanted.Ports, network.Port{Instance: "machine", Subnet: red.subnet.ID, Kind: network.Tap, MAC: mac, Addresses: []netip.Addr{address}})
	m.apply()
	in := networktest.Listen(t, to.Space, "eth0")
	require.Eventually(t, "a path", func() bool {
		_, err := tap.Write(frame)
		require.NoError(t, err)
		return in.Sees("arrived", 100*time.Millisecond)
	})
}
