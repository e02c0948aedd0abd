package acme

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

const (
	maxAliases     = 8  // in a chain of CNAME records
	maxNameServers = 16 // addresses that are asked
	queryDeadline  = 3 * time.Second
)

var recordName = lazyregexp.New(`^([a-z0-9_][a-z0-9_-]{0,62}\.)+$`)

func nameServer(address netip.Addr) Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, netip.AddrPortFrom(address, 53).String())
	}}
}

// followAliases returns the name at which the CA will find the TXT record of a challenge. It does
// not follow a wildcard CNAME, which ceases to apply once the name has a record of its own.
func (m *manager) followAliases(ctx context.Context, name string) string {
	aliasOf := func(name string) string {
		ctx, cancel := context.WithTimeout(ctx, m.scaled(lookupDeadline))
		defer cancel()
		target, _ := m.Resolver.LookupCNAME(ctx, name) // without an answer, the name is used as it is
		return strings.ToLower(target)
	}
	for range maxAliases {
		_, parent, _ := strings.Cut(name, ".")
		target := aliasOf(name)
		if target == name || !recordName.MatchString(target) || target == aliasOf(strings.ToLower(rand.Text())+"."+parent) {
			break
		}
		name = target
	}
	return name
}

// nameServersOf returns the addresses of the authoritative servers of a name's zone.
func (m *manager) nameServersOf(ctx context.Context, name string) (addresses []netip.Addr) {
	var servers []*net.NS
	for ; len(servers) == 0 && strings.Count(name, ".") > 1; _, name, _ = strings.Cut(name, ".") {
		servers, _ = m.Resolver.LookupNS(ctx, name) // only the zone's apex has any
	}
	for _, server := range servers[:min(len(servers), maxNameServers)] {
		found, _ := m.Resolver.LookupNetIP(ctx, "ip", server.Host) // the others are still asked
		addresses = append(addresses, found...)
	}
	return addresses[:min(len(addresses), maxNameServers)]
}

// published reports whether every name server that answers has a record, because the CA may ask any
// of them. If none answers, as behind a firewall, it asks the controller's own resolver.
func (m *manager) published(ctx context.Context, servers []netip.Addr, record state.ACMERecord) bool {
	has, lacks := make([]bool, len(servers)), make([]bool, len(servers))
	var asking sync.WaitGroup
	for n, server := range servers {
		asking.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, m.scaled(queryDeadline))
			defer cancel()
			values, err := m.NameServer(server.Unmap()).LookupTXT(ctx, record.Name)
			dnsError, _ := errors.AsType[*net.DNSError](err)
			has[n] = slices.Contains(values, record.Value)
			lacks[n] = !has[n] && (err == nil || dnsError != nil && dnsError.IsNotFound)
		})
	}
	asking.Wait()
	if slices.Contains(lacks, true) || slices.Contains(has, true) {
		return !slices.Contains(lacks, true)
	}
	values, _ := m.Resolver.LookupTXT(ctx, record.Name)
	return slices.Contains(values, record.Value)
}
