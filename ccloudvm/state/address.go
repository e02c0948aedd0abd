package state

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/lan"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

// Where returns the host's end of a forward of the instance with the given address.
func Where(own netip.Addr, p ccloudvm.Port) netip.AddrPort {
	if p.HostIP != "" {
		own, _ = netip.ParseAddr(p.HostIP) // checked by workload.Check
	}
	return netip.AddrPortFrom(own, uint16(p.Host))
}

// Forwards converts the ports of the instance with the given address to QEMU's rules.
func Forwards(own netip.Addr, ports []ccloudvm.Port) (list []qemu.Forward) {
	for _, p := range ports {
		list = append(list, qemu.Forward{Protocol: cmp.Or(p.Protocol, ccloudvm.TCP), Host: Where(own, p), Guest: uint16(p.Guest)})
	}
	return list
}

// A network is there as long as an instance is in it. Its frames are carried by one of the
// supervisors (package lan). Each has a subnet of its own, 10.213.N.0/24, and for IPv6 one that
// reads alike, fd00:10:213:N::/64. The first address is the network's own, which knows the names.
const (
	FirstMachine  = 2
	LastMachine   = 254
	LastSubnet    = 254
	NetworkDomain = ".internal" // behind the network's name
)

// NetworkAddress returns the IPv4 address of a host number in a network's subnet.
func NetworkAddress(subnet byte, host int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 213, subnet, byte(host)})
}

func inIPv6(a netip.Addr) netip.Addr {
	b := a.As4()
	return netip.MustParseAddr(fmt.Sprintf("fd00:%d:%d:%d::%d", b[0], b[1], b[2], b[3]))
}

// Attachments are the instance's places on its networks.
func (r *Record) Attachments() []ccloudvm.Network {
	list := []ccloudvm.Network{}
	for _, name := range r.Spec.VM.Networks {
		if a := r.Networks[name]; a.Is4() {
			list = append(list, ccloudvm.Network{Name: name, Address: a, IPv6: inIPv6(a), MAC: lan.HardwareAddress(a).String()})
		}
	}
	return list
}

// NetworkDir is the folder with a network's sockets. It lies beside those of the instances, because
// paths of sockets must be short.
func (l Layout) NetworkDir(sockets, network string) string {
	sum := sha256.Sum256([]byte(l.State + "/networks/" + network))
	return filepath.Join(filepath.Dir(sockets), hex.EncodeToString(sum[:6]))
}

// Wire is where a machine's QEMU is connected to a network.
func (l Layout) Wire(sockets string, n ccloudvm.Network) *qemu.Wire {
	own, peer := lan.Sockets(l.NetworkDir(sockets, n.Name), int(n.Address.As4()[3]))
	return &qemu.Wire{Own: own, Peer: peer}
}

// Addresses returns the addresses in a network of the instance with a name, in whatever letters.
func (l Layout) Addresses(network, name string) []netip.Addr {
	names, _ := l.Names()
	for _, instance := range names {
		if !strings.EqualFold(instance, name) {
			continue
		}
		r, err := l.Load(instance)
		if err != nil {
			return nil
		}
		for _, n := range r.Attachments() {
			if n.Name == network {
				return []netip.Addr{n.Address, n.IPv6}
			}
		}
	}
	return nil
}

// SSHAddress returns where the host reaches the guest's SSH server.
func (r *Record) SSHAddress() netip.AddrPort {
	for _, p := range r.Spec.VM.Ports {
		if !p.IsSSH() {
			continue
		}
		at := Where(r.Address, p)
		if at.Addr().IsUnspecified() {
			return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), at.Port())
		}
		return at
	}
	return netip.AddrPortFrom(r.Address, ccloudvm.DefaultSSHHostPort)
}
