package dhcp

import (
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network"
)

// RelayAddress is where a [Relay] listens in a CNCI's namespace. Only dnsmasq can reach it.
var RelayAddress = netip.AddrFrom4([4]byte{127, 0, 0, 53})

const relayTimeout = 3 * time.Second // for each server

// Relay forwards DNS queries from a CNCI's namespace to servers that only its machine reaches, such
// as one on 127.0.0.1. Such servers trust local clients, so it forwards nothing but ordinary
// queries: no updates, zone transfers or CHAOS queries.
type Relay struct {
	*listener
	servers atomic.Pointer[[]netip.Addr]
}

// StartRelay listens in the namespace cnci and queries from the namespace machine, which must stay
// open until Close.
func StartRelay(cnci, machine *os.File, servers []netip.Addr) (*Relay, error) {
	r, upstream := &Relay{}, newForwarder(machine, relayTimeout)
	r.SetServers(servers)
	var err error
	r.listener, err = listen(cnci, netip.AddrPortFrom(RelayAddress, network.DNSPort), func(transport string, _ netip.Addr, query *dns.Msg) *dns.Msg {
		return upstream.forward(transport, query, *r.servers.Load()...)
	})
	if err != nil {
		return nil, cluster.Wrap(err, "start the DNS relay")
	}
	return r, nil
}

// SetServers changes the servers, which are tried in order.
func (r *Relay) SetServers(servers []netip.Addr) { r.servers.Store(&servers) }
