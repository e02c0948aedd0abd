// Package outbound connects to the servers that users name, such as those of repositories and
// channels. For a tenant, it refuses addresses that the tenant's instances could not reach. It
// resolves a name once for each connection, and dials the address that it has checked, also through
// an upstream proxy. Start reading at [Dialer].
package outbound

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster/network"
)

const (
	lookupTimeout = 10 * time.Second
	dialTimeout   = 5 * time.Second
	maxDials      = 4
)

// Network configures how a machine connects to servers. Its zero value uses the namespace of this
// process. That is right for isolated nodes too, whose own namespaces reach only the control plane.
type Network struct {
	Blocked, Allowed []netip.Prefix // network.blocked and network.allowed of the cluster file
	Upstream         Upstream

	// Tests replace these.
	Lookup func(ctx context.Context, host string) ([]netip.Addr, error)
	Dial   func(ctx context.Context, server netip.AddrPort) (net.Conn, error)
	Links  func() ([]netip.Prefix, error) // the networks that the machine is attached to
}

// Dialer connects to one port of a user's server.
type Dialer struct {
	Network  Network
	Port     uint16
	Direct   bool         // never use the upstream proxy
	Trusted  bool         // an operator has chosen the server, so every address is permitted
	Machines []netip.Addr // the addresses of the cluster's nodes
	Terms    Terms
}

// Terms are the classes and words of a Dialer's errors.
type Terms struct {
	Refused, Unreachable error
	Machine              string // what dials: node or controller
	Noun                 string // what has the address: repository or channel
	Host                 string // if set, it replaces the host's name, which is then a secret
}

func (t Terms) host(name string) string { return cmp.Or(t.Host, name) }

func (n Network) lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if n.Lookup != nil {
		return n.Lookup(ctx, host)
	}
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

func (n Network) dial(ctx context.Context, server netip.AddrPort) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if n.Dial != nil {
		return n.Dial(ctx, server)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", server.String())
}

func (n Network) links() (prefixes []netip.Prefix, err error) {
	if n.Links != nil {
		return n.Links()
	}
	addresses, err := net.InterfaceAddrs()
	for _, a := range addresses {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes, err
}

// direct dials one of a host's permitted addresses. Errors do not reveal those addresses.
func (d Dialer) direct(ctx context.Context, host string) (net.Conn, error) {
	found, err := d.Network.lookup(ctx, host)
	if err != nil || len(found) == 0 {
		return nil, fmt.Errorf("%w: the %s cannot resolve %s; check the %s's address", d.Terms.Unreachable, d.Terms.Machine, d.Terms.host(host), d.Terms.Noun)
	}
	permitted, err := d.permitted(host, found, d.Machines)
	if err != nil {
		return nil, err
	}
	server, err := d.Network.dialAny(ctx, permitted, d.Port)
	if err != nil {
		return nil, fmt.Errorf("%w: port %d of %s: %s; check the %s's address, and that the server runs",
			d.Terms.Unreachable, d.Port, d.Terms.host(host), reason(err), d.Terms.Noun)
	}
	return server, nil
}

// dialAny connects to one of the addresses, which must not be empty.
func (n Network) dialAny(ctx context.Context, addresses []netip.Addr, port uint16) (conn net.Conn, err error) {
	for _, ip := range alternate(addresses) {
		if conn, err = n.dial(ctx, netip.AddrPortFrom(ip.Unmap(), port)); err == nil {
			break
		}
	}
	return conn, err
}

// reason says why a connection has failed, without its addresses.
func reason(err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "its certificate is not trusted"
	}
	return "no answer"
}

// alternate picks the first few addresses. The second is of the other family, in case one is
// broken.
func alternate(all []netip.Addr) []netip.Addr {
	if other := slices.IndexFunc(all, func(ip netip.Addr) bool { return ip.Is4() != all[0].Is4() }); other > 1 {
		all[1], all[other] = all[other], all[1]
	}
	return all[:min(len(all), maxDials)]
}

// permitted returns at least one of the addresses, or an error.
func (d Dialer) permitted(host string, found, machines []netip.Addr) ([]netip.Addr, error) {
	addresses := make([]netip.Addr, len(found))
	for i, ip := range found {
		addresses[i] = ip.Unmap()
	}
	if d.Trusted {
		return addresses, nil
	}
	links, err := d.Network.links()
	if err != nil {
		return nil, fmt.Errorf("%w: list the %s's own networks: %w", d.Terms.Unreachable, d.Terms.Machine, err)
	}
	closed := slices.Concat(network.NeverForwarded(), d.Network.Blocked, links)
	for _, machine := range machines {
		machine = machine.Unmap()
		closed = append(closed, netip.PrefixFrom(machine, machine.BitLen()))
	}
	if addresses = outside(addresses, closed); len(addresses) == 0 {
		return nil, fmt.Errorf("%w: %s leads to a network that is closed to tenants; only an operator can create a %s there", d.Terms.Refused, d.Terms.host(host), d.Terms.Noun)
	}
	if addresses = outside(addresses, network.PrivateRanges(d.Network.Allowed)); len(addresses) == 0 {
		return nil, fmt.Errorf("%w: %s is in a private network; an operator can create the %s, or add that network to network.allowed",
			d.Terms.Refused, d.Terms.host(host), d.Terms.Noun)
	}
	return addresses, nil
}

func outside(addresses []netip.Addr, closed []netip.Prefix) []netip.Addr {
	return slices.DeleteFunc(addresses, func(ip netip.Addr) bool {
		// No prefix contains an address with a zone.
		return ip.Zone() != "" || slices.ContainsFunc(closed, func(p netip.Prefix) bool { return p.Contains(ip) })
	})
}
