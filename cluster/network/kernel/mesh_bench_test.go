package kernel_test

import (
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/cluster/network/wireguard"
)

// BenchmarkNodeToNodeEncrypted is TCP between instances on two machines with encrypted tunnels. In
// turn with it, two other machines use only the same implementation of WireGuard, with no tunnel,
// bridge or filter. The ratio is the median of all turns.
func BenchmarkNodeToNodeEncrypted(b *testing.B) {
	const turns = 40
	l := newLAN(b)
	m1, m2 := l.machine(), l.machine()
	from, to, address := bareWireGuard(b, l)
	l.unguard()
	l.Run("sh", "-c", unfiltered)
	m1.leaves()
	m2.leaves()
	first, second := newMember(m1), newMember(m2)
	one, two := instancePair(m1, m2, "red", 4405)
	encrypt(func() {}, first, second)
	sides := [...]net.Conn{connect(b, one.Space, two.Space, two.address, receive), connect(b, from, to, address, receive)}
	figures := map[string][]float64{}
	for b.Loop() {
		for turn := range turns {
			var speed [len(sides)]float64
			for i := range sides {
				side := (turn + i) % len(sides) // none is always first
				speed[side] = volume / 1e6 / transfer(b, sides[side]).Seconds()
			}
			for unit, value := range map[string]float64{"MB/s": speed[0], "MB/s-bare": speed[1], "ratio": speed[0] / speed[1]} {
				figures[unit] = append(figures[unit], value)
			}
		}
	}
	for unit, all := range figures {
		slices.Sort(all)
		b.ReportMetric(all[len(all)/2], unit)
	}
}

// bareWireGuard adds two machines, and returns the second's address, which the first reaches
// through WireGuard.
func bareWireGuard(b *testing.B, l *lan) (from, to *networktest.Space, address netip.Addr) {
	var ends [2]struct {
		*networktest.Space
		device wireguard.Device
		peer   cluster.MeshPeer
	}
	for range 2 { // the first round creates the keys
		for i := range ends {
			end := &ends[i]
			if end.Space == nil {
				end.Space, end.peer.Address = l.machine().host.Space, netip.MustParseAddr(l.address(len(l.machines)))
				end.device = wireguard.Device{Name: fmt.Sprint(l.cluster, i), KeyFile: filepath.Join(b.TempDir(), "key"), Port: cluster.WireGuardPort}
				b.Cleanup(func() { end.Do(func() error { return end.device.Remove(b.Context()) }) })
			}
			end.Do(func() error {
				link, err := end.device.Create(b.Context())
				if err == nil {
					err = netlink.LinkSetUp(link)
				}
				if err == nil {
					end.peer.Key, err = end.device.Configure(b.Context(), []cluster.MeshPeer{ends[1-i].peer})
				}
				return err
			})
		}
	}
	for _, end := range ends {
		end.IP("link set " + end.device.Name + " mtu 1440")
		end.IP("route add default dev " + end.device.Name + " table 7")
		end.IP("rule add ipproto tcp lookup 7")
	}
	return ends[0].Space, ends[1].Space, ends[1].peer.Address
}
