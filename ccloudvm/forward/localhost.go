package forward

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

// Localhost maps TCP ports of the guest to ports of the host's 127.0.0.1 and ::1. Such a forward is
// open while the guest listens.
type Localhost map[int]int

// MaxLocalhost bounds the localhost forwards of a project, and of a command.
const MaxLocalhost = 64

// hostServices are the usual ports of databases, brokers, proxies and engines. Programs of the host
// send their credentials there, so a guest gets them only by a static forward.
var hostServices = []int{1080, 1433, 1521, 2375, 2376, 2379, 3128, 3306, 5432, 5672, 6379, 6443, 8200, 9050, 9200, 11211, 11434, 27017}

// IsServicePort reports whether a port is the usual one of a database or a similar service.
func IsServicePort(port int) bool { return slices.Contains(hostServices, port) }

// ForLocalhost returns the request for the guest ports of the TCP forwards. It omits those that a
// static forward already serves on localhost.
func ForLocalhost(forwards []Status) Localhost {
	wanted := Localhost{}
	for _, f := range forwards {
		if f.Protocol == tcp && f.Guest != int(sshPort.number) && (!f.Auto || wanted[f.Guest] == 0) {
			wanted[f.Guest] = f.Host
		}
	}
	for _, f := range forwards {
		if f.Protocol == tcp && !f.Auto && f.OnLocalhost() {
			delete(wanted, f.Guest)
		}
	}
	return wanted
}

// loopbacks returns the addresses that the name localhost has on this host.
var loopbacks = sync.OnceValue(func() []netip.Addr {
	if Bindable(qemu.Forward{Host: netip.AddrPortFrom(netip.IPv6Loopback(), 0)}) != nil {
		return []netip.Addr{localhost}
	}
	return []netip.Addr{localhost, netip.IPv6Loopback()}
})

func localRules(guest, host int) (rules []rule) {
	for _, address := range loopbacks() {
		rules = append(rules, rule{qemu.Forward{Protocol: tcp, Host: netip.AddrPortFrom(address, uint16(host)), Guest: uint16(guest)}, true})
	}
	return rules
}

// OnLocalhost forwards ports of the guest from localhost until release is called or the process
// ends. Each gets the wanted host port, or else the next free one. A sandbox gets none.
func OnLocalhost(ctx context.Context, socket string, wanted Localhost) (got Localhost, release func(), err error) {
	conn, report, err := ask(ctx, socket, request{Localhost: wanted})
	if err != nil {
		return nil, nil, err
	}
	got = Localhost{}
	maps.Copy(got, report.Granted)
	return got, func() { conn.Close() }, nil
}

// local returns the localhost forwards of the configuration and of the connected clients.
func (f *Forwarder) local() Localhost {
	all := Localhost{}
	if !f.config.Restricted {
		maps.Copy(all, f.config.Localhost)
		for hold := range f.holds {
			maps.Copy(all, hold.Localhost)
		}
	}
	return all
}

// grant chooses the host ports for [OnLocalhost].
func (f *Forwarder) grant(wanted Localhost) Localhost {
	got, all := Localhost{}, f.local()
	free := func(guest, host int) bool {
		for other, its := range all {
			if other != guest && its == host {
				return false
			}
		}
		return host <= 65535 && !IsServicePort(host) && !slices.ContainsFunc(localRules(guest, host), func(r rule) bool {
			return f.relays[r] == nil && Bindable(r.Forward) != nil
		})
	}
	// All ports try their own number first, so that a displaced one does not displace the next.
	for offset := 0; offset < 100 && !f.config.Restricted; offset++ {
		for _, guest := range slices.Sorted(maps.Keys(wanted)) {
			host, had := all[guest]
			if !had {
				host = wanted[guest]
			}
			if host < 1024 {
				host = int(otherPort(qemu.Forward{Guest: uint16(host)}))
			}
			if got[guest] == 0 && len(got) < MaxLocalhost && !IsServicePort(host) && free(guest, host+offset) {
				got[guest], all[guest] = host+offset, host+offset
			}
		}
	}
	return got
}

// planLocal returns the routes of the localhost forwards that no static forward replaces.
func (f *Forwarder) planLocal() (routes []route) {
	for guest, host := range f.local() {
		target, listens := f.listeners.target(port{tcp, uint16(guest)})
		static := slices.ContainsFunc(f.config.Static, func(s qemu.Forward) bool {
			return s.Protocol == tcp && int(s.Host.Port()) == host && (s.Host.Addr() == localhost || s.Host.Addr().IsUnspecified())
		})
		if listens && !static {
			for _, r := range localRules(guest, host) {
				routes = append(routes, route{rule: r, target: target})
			}
		}
	}
	return routes
}

// OnLocalhost reports whether the forward is bound to 127.0.0.1 or ::1, or to all addresses.
func (s Status) OnLocalhost() bool {
	return s.Address == localhost || s.Address == netip.IPv6Loopback() || s.Address.IsUnspecified()
}
