package egress

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// This file serves the programs that do not use the HTTP proxy. It makes a [Proxy] the gateway of
// package netstack.

const (
	httpPort  = 80
	ntpPort   = 123
	llmnrPort = 5355
)

// Resolve returns the address that stands for a name, if the list has that name with any port.
func (p *Proxy) Resolve(name string) (netip.Addr, bool) {
	list, _ := p.List()
	if !isName(name) || !anyRule(list, func(r rule) bool { return r.covers(rule{name: name, port: r.port}) }) {
		return netip.Addr{}, false
	}
	return p.Names.address(name), true
}

func isName(text string) bool { return len(text) <= maxName && hostName.MatchString(text) }

// Unresolved logs a name that is not listed, unless guests look it up by themselves.
func (p *Proxy) Unresolved(name string) {
	if isName(name) && !isNoise(name) && !p.Log.repeats(name) {
		p.Log.add(p.explain(name, refusal{notListed, rule{name: name, port: httpPort}}))
	}
}

// isNoise reports whether an idle or booting guest looks a name up: its own name, time servers, and
// the names with which cloud-init tests its resolver.
func isNoise(name string) bool {
	labels := strings.Split(name, ".")
	return len(labels) == 1 || name == "does-not-exist.example.com" ||
		slices.Contains([]string{"arpa", "invalid", "local", "localdomain", "localhost"}, labels[len(labels)-1]) ||
		strings.HasSuffix(name, ".pool.ntp.org") || strings.HasSuffix(name, ".ubuntu.com") && strings.Contains(name, "ntp")
}

// Rejected logs a packet or a connection that the guest's network has refused.
func (p *Proxy) Rejected(address netip.AddrPort, why string) {
	to, host := p.destination(address)
	if to.port != 0 {
		host = to.String()
	}
	if to.port != ntpPort && !p.Log.repeats(host+" "+why) {
		p.Log.add(fmt.Sprintf("%s was not reached: %s", host, why))
	}
}

// destination returns what an address stands for, and the host by which the guest knows it.
func (p *Proxy) destination(address netip.AddrPort) (to rule, host string) {
	if name, known := p.Names.name(address.Addr()); known {
		return rule{name: name, port: address.Port()}, name
	}
	to, _ = parse(address.Addr().String()) // an address is a valid entry
	to.port = address.Port()
	return to, address.Addr().String()
}

// Connect serves a TCP connection of the guest as if it were a CONNECT request. It calls accept
// only if the destination is allowed. At [Address], it serves the HTTP proxy.
func (p *Proxy) Connect(ctx context.Context, address netip.AddrPort, accept func() (net.Conn, error)) {
	if address == Address {
		if conn, err := accept(); err == nil {
			serveConn(ctx, conn, p)
		}
		return
	}
	to, host := p.destination(address)
	scheme := "https"
	if to.port == httpPort {
		scheme = "http"
	}
	err := p.withRoute(ctx, scheme, to, func(ctx context.Context, r *route) error {
		if secrets, _ := p.secretsFor(to); scheme != "http" || r.via == nil || r.via.Scheme != "http" || len(secrets) > 0 {
			return p.connect(ctx, r, host, accept)
		}
		// Most proxies refuse CONNECT to port 80, so the user's gets each request by itself.
		if conn, err := accept(); err == nil {
			serveConn(ctx, conn, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
				req.Host = strings.TrimSuffix(to.String(), ":80") // that proxy connects to whatever Host names
				req.URL.Scheme, req.URL.Host, req.URL.Opaque, req.URL.User = scheme, req.Host, "", nil
				p.ServeHTTP(w, req)
			}))
		}
		return nil
	})
	// systemd-resolved asks its peers for their names by LLMNR.
	if err != nil && ctx.Err() == nil && to.port != llmnrPort && !p.Log.repeats(to.String()) {
		p.Log.add(p.explain(to.String(), err))
	}
}
