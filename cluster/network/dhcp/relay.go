package dhcp

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/ciaocloud/ciao/cluster/network/netns"
)

// RelayAddress is where a [Relay] listens in a CNCI's namespace. Only dnsmasq can reach it.
var RelayAddress = netip.AddrFrom4([4]byte{127, 0, 0, 53})

const (
	dnsPort      = 53
	relayTimeout = 3 * time.Second // for each server
	maxRelayed   = 150             // queries in progress, like dnsmasq's dns-forward-max
)

// Relay forwards DNS queries from a CNCI's namespace to servers that only its machine reaches, such
// as one on 127.0.0.1. Such servers trust local clients, so it forwards nothing but ordinary
// queries: no updates, zone transfers or CHAOS queries.
type Relay struct {
	machine *os.File
	udp     net.PacketConn
	tcp     net.Listener
	servers atomic.Pointer[[]netip.Addr]
	slots   chan struct{}
}

// StartRelay listens in the namespace cnci and queries from the namespace machine, which must stay
// open until Close.
func StartRelay(cnci, machine *os.File, servers []netip.Addr) (*Relay, error) {
	r := &Relay{machine: machine, slots: make(chan struct{}, maxRelayed)}
	r.SetServers(servers)
	address := netip.AddrPortFrom(RelayAddress, dnsPort).String()
	err := netns.Inside(cnci, func() (err error) {
		if r.udp, err = net.ListenPacket("udp", address); err != nil {
			return err
		}
		if r.tcp, err = net.Listen("tcp", address); err != nil {
			return errors.Join(err, r.udp.Close())
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("start the DNS relay: %w", err)
	}
	for _, server := range []*dns.Server{{PacketConn: r.udp, UDPSize: dns.DefaultMsgSize}, {Listener: r.tcp}} {
		server.Handler = dns.HandlerFunc(r.serve)
		go func() { _ = server.ActivateAndServe() }() // it ends with an error when Close is called
	}
	return r, nil
}

// SetServers changes the servers, which are tried in order.
func (r *Relay) SetServers(servers []netip.Addr) { r.servers.Store(&servers) }

// Close stops listening.
func (r *Relay) Close() error { return errors.Join(r.udp.Close(), r.tcp.Close()) }

func (r *Relay) serve(w dns.ResponseWriter, query *dns.Msg) {
	answer := r.answer(w.LocalAddr().Network(), query)
	answer.Compress = true // or it may not fit the client's buffer any more
	_ = w.WriteMsg(answer) // a client that has gone cannot be told
}

func (r *Relay) answer(transport string, query *dns.Msg) *dns.Msg {
	if !ordinary(query) {
		return new(dns.Msg).SetRcode(query, dns.RcodeRefused)
	}
	select {
	case r.slots <- struct{}{}:
		defer func() { <-r.slots }()
		for _, server := range *r.servers.Load() {
			if answer, err := r.exchange(transport, server, query); err == nil {
				return answer
			}
		}
	default:
	}
	return new(dns.Msg).SetRcode(query, dns.RcodeServerFailure)
}

func ordinary(query *dns.Msg) bool {
	if query.Opcode != dns.OpcodeQuery || len(query.Question) != 1 {
		return false
	}
	q := query.Question[0]
	return q.Qclass == dns.ClassINET && q.Qtype != dns.TypeAXFR && q.Qtype != dns.TypeIXFR
}

func (r *Relay) exchange(transport string, server netip.Addr, query *dns.Msg) (*dns.Msg, error) {
	client := dns.Client{Net: transport, Timeout: relayTimeout}
	var conn *dns.Conn
	err := netns.Inside(r.machine, func() (err error) {
		conn, err = client.Dial(netip.AddrPortFrom(server, dnsPort).String())
		return err
	})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	answer, _, err := client.ExchangeWithConn(query, conn)
	return answer, err
}
