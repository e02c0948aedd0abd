package forward

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

// MaxAuto bounds the automatic forwards of an instance.
const MaxAuto = 256

const tcp, udp = "tcp", "udp"

// Config says what to forward.
type Config struct {
	Name      string         // of the instance, for remedies
	Address   netip.Addr     // the instance's own address on the host
	Static    []qemu.Forward // each with its Protocol set
	Auto      bool
	Private   []uint16 // guest ports that get no automatic forward
	Localhost Localhost
	// Restricted is set for a sandbox, whose network drops UDP. Its static forwards are relayed.
	Restricted bool
}

// needsAgent reports whether there is more to forward than SSH.
func (c Config) needsAgent() bool {
	return c.Auto || slices.ContainsFunc(c.Static, func(f qemu.Forward) bool { return inGuest(f) != sshPort })
}

// A port is a port number with its protocol.
type port struct {
	protocol string
	number   uint16
}

func inGuest(f qemu.Forward) port { return port{f.Protocol, f.Guest} }
func onHost(f qemu.Forward) port  { return port{f.Protocol, f.Host.Port()} }

var (
	sshPort = port{tcp, 22}

	// systemPorts are never forwarded automatically: SSH, DHCP clients, chrony's control and LLMNR.
	systemPorts = []port{sshPort, {udp, 68}, {udp, 546}, {udp, 323}, {tcp, 5355}, {udp, 5355}}

	// external is the guest's address that QEMU forwards to.
	external  = netip.MustParseAddr("10.0.2.15")
	localhost = netip.MustParseAddr("127.0.0.1")

	// resolvers are the stub addresses of systemd-resolved.
	resolvers = []netip.Addr{netip.MustParseAddr("127.0.0.53"), netip.MustParseAddr("127.0.0.54")}
)

// listeners has the addresses on which the guest listens, by port.
type listeners map[port][]netip.Addr

// reachable reports whether QEMU's own forward reaches a listener of the port.
func (l listeners) reachable(p port) bool {
	return slices.Contains(l[p], netip.IPv4Unspecified()) || slices.Contains(l[p], external)
}

// target returns the address that a program in the guest dials to reach the port. Listeners on
// other networks, such as a container bridge, do not count.
func (l listeners) target(p port) (netip.AddrPort, bool) {
	var found []netip.Addr
	for _, addr := range l[p] {
		switch {
		case addr == netip.IPv4Unspecified():
			found = append(found, localhost)
		case addr == netip.IPv6Unspecified():
			found = append(found, netip.IPv6Loopback())
		case addr == external || addr.IsLoopback() && !slices.Contains(resolvers, addr):
			found = append(found, addr)
		}
	}
	if len(found) == 0 {
		return netip.AddrPort{}, false
	}
	return netip.AddrPortFrom(slices.MinFunc(found, netip.Addr.Compare), p.number), true
}

// A rule identifies a forward.
type rule struct {
	qemu.Forward
	auto bool
}

// A route is a forward that the forwarder should relay, or the reason why it must not.
type route struct {
	rule
	target  netip.AddrPort
	refusal string
}

// plan decides what to relay. Forwards that are open keep their place when there are too many.
func plan(c Config, guest listeners, open func(rule) bool) []route {
	var routes []route
	for _, f := range c.Static {
		// QEMU sends all replies of a UDP port through one of its forwards.
		shared := f.Protocol == udp && slices.ContainsFunc(c.Static, func(other qemu.Forward) bool {
			return other != f && inGuest(other) == inGuest(f)
		})
		p := inGuest(f)
		if target, ok := guest.target(p); ok && p != sshPort && (shared || c.Restricted || !guest.reachable(p)) {
			routes = append(routes, route{rule: rule{Forward: f}, target: target})
		}
	}
	if !c.Auto {
		return routes
	}
	auto := planAuto(c, guest)
	room := MaxAuto
	for _, wasOpen := range []bool{true, false} {
		for i, r := range auto {
			if r.refusal != "" || open(r.rule) != wasOpen {
				continue
			}
			if room--; room < 0 {
				auto[i].refusal = fmt.Sprintf("the limit of %d automatic forwards is reached; %s", MaxAuto, c.remedy(r.Forward, r.Guest))
			}
		}
	}
	return append(routes, auto...)
}

// planAuto returns a route for each port of the guest that no static forward already serves.
func planAuto(c Config, guest listeners) (routes []route) {
	ports := slices.SortedFunc(maps.Keys(guest), func(a, b port) int {
		return cmp.Or(cmp.Compare(a.protocol, b.protocol), cmp.Compare(a.number, b.number))
	})
	for _, p := range ports {
		target, ok := guest.target(p)
		if !ok || slices.Contains(systemPorts, p) || slices.Contains(c.Private, p.number) {
			continue
		}
		f := qemu.Forward{Protocol: p.protocol, Host: netip.AddrPortFrom(c.Address, p.number), Guest: p.number}
		r := route{rule: rule{f, true}, target: target}
		taken := slices.IndexFunc(c.Static, func(s qemu.Forward) bool {
			return onHost(s) == p && (s.Host.Addr() == c.Address || s.Host.Addr().IsUnspecified())
		})
		switch {
		case taken >= 0 && c.Static[taken].Guest == p.number:
			continue
		case taken >= 0:
			r.refusal = fmt.Sprintf("the host port is forwarded to guest port %d; %s", c.Static[taken].Guest, c.remedy(f, otherPort(f)))
		case !c.Address.IsLoopback():
			r.refusal = "automatic forwards bind only loopback addresses; " + c.remedy(f, f.Guest)
		}
		routes = append(routes, r)
	}
	return routes
}

// remedy is the command that forwards a port of the guest from the given host port.
func (c Config) remedy(f qemu.Forward, host uint16) string {
	suffix := ""
	if f.Protocol == udp {
		suffix = "/udp"
	}
	return fmt.Sprintf("run `ccloudvm port add %s %d:%d%s`", c.Name, host, f.Guest, suffix)
}

// otherPort suggests a host port in place of one that cannot be bound.
func otherPort(f qemu.Forward) uint16 {
	switch {
	case f.Guest < 1024:
		return f.Guest + 8000
	case f.Guest < 20000:
		return f.Guest + 10000
	}
	return f.Guest - 1
}

// forBrowsers changes the remedy for a web server's port to a free port of 127.0.0.1, where
// browsers look for NAME.localhost. It binds ports to test them, so only reports call it.
func (c Config) forBrowsers(f qemu.Forward, refusal string) string {
	host := otherPort(f)
	cause, found := strings.CutSuffix(refusal, c.remedy(f, host))
	if !found || f.Protocol != tcp || f.Guest != 80 && f.Guest != 443 {
		return refusal
	}
	for last := host + 100; host < last; host++ {
		if f.Host = netip.AddrPortFrom(localhost, host); Bindable(f) == nil {
			break
		}
	}
	return cause + fmt.Sprintf("run `ccloudvm port add %s localhost:%d:%d`", c.Name, host, f.Guest)
}
