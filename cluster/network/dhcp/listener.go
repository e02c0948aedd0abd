package dhcp

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/net/netutil"

	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/netns"
)

// Bounds of what guests can make a DNS server of the agent hold.
const (
	maxRelayed     = 150 // queries that a forwarder has in progress, like dnsmasq's dns-forward-max
	maxDatagrams   = 512 // UDP queries in progress; further ones wait in the socket's buffer
	maxConnections = 64
)

// answerer returns the answer to a query. transport is udp or tcp.
type answerer func(transport string, client netip.Addr, query *dns.Msg) *dns.Msg

// listener serves DNS at one address, over UDP and TCP.
type listener struct {
	udp *net.UDPConn
	tcp net.Listener
}

// listen serves until Close. Only ordinary queries reach answer: no updates, zone transfers or
// CHAOS queries.
func listen(namespace *os.File, address netip.AddrPort, answer answerer) (*listener, error) {
	l := &listener{}
	err := netns.Inside(namespace, func() (err error) {
		if l.udp, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(address)); err != nil {
			return err
		}
		if l.tcp, err = net.Listen("tcp", address.String()); err != nil {
			return errors.Join(err, l.udp.Close())
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	server := &dns.Server{
		Listener: netutil.LimitListener(l.tcp, maxConnections),
		Handler: dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
			client := w.RemoteAddr().(*net.TCPAddr).AddrPort().Addr()
			_ = w.WriteMsg(answer.to("tcp", client, query)) // a client that has gone cannot be told
		}),
	}
	go func() { _ = server.ActivateAndServe() }() // it ends with an error when Close is called
	go l.serveUDP(answer)
	return l, nil
}

// serveUDP replaces the loop of dns.Server, which starts goroutines without bound.
func (l *listener) serveUDP(answer answerer) {
	slots, buffer := make(chan struct{}, maxDatagrams), make([]byte, dns.DefaultMsgSize)
	for {
		n, client, err := l.udp.ReadFromUDPAddrPort(buffer)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		query := new(dns.Msg)
		if err != nil || query.Unpack(buffer[:n]) != nil || query.Response {
			continue
		}
		slots <- struct{}{}
		go func() {
			defer func() { <-slots }()
			if packed, err := answer.to("udp", client.Addr(), query).Pack(); err == nil {
				_, _ = l.udp.WriteToUDPAddrPort(packed, client) // the client asks again
			}
		}()
	}
}

func (l *listener) Close() error { return errors.Join(l.udp.Close(), l.tcp.Close()) }

// to returns an answer that fits the client's buffer.
func (answer answerer) to(transport string, client netip.Addr, query *dns.Msg) *dns.Msg {
	if !ordinary(query) {
		return new(dns.Msg).SetRcode(query, dns.RcodeRefused)
	}
	size := dns.MinMsgSize
	if options := query.IsEdns0(); transport == "tcp" {
		size = dns.MaxMsgSize
	} else if options != nil {
		size = int(options.UDPSize())
	}
	reply := answer(transport, client.Unmap(), query)
	reply.Truncate(size)
	return reply
}

func ordinary(query *dns.Msg) bool {
	if query.Opcode != dns.OpcodeQuery || len(query.Question) != 1 {
		return false
	}
	q := query.Question[0]
	return q.Qclass == dns.ClassINET && q.Qtype != dns.TypeAXFR && q.Qtype != dns.TypeIXFR
}

// forwarder passes queries to other servers.
type forwarder struct {
	namespace *os.File // from which it asks
	timeout   time.Duration
	slots     chan struct{}
}

func newForwarder(namespace *os.File, timeout time.Duration) forwarder {
	return forwarder{namespace, timeout, make(chan struct{}, maxRelayed)}
}

// forward tries the servers in order.
func (f forwarder) forward(transport string, query *dns.Msg, servers ...netip.Addr) *dns.Msg {
	select {
	case f.slots <- struct{}{}:
		defer func() { <-f.slots }()
		for _, server := range servers {
			if answer, err := f.exchange(transport, server, query); err == nil {
				return answer
			}
		}
	default:
	}
	return new(dns.Msg).SetRcode(query, dns.RcodeServerFailure)
}

func (f forwarder) exchange(transport string, server netip.Addr, query *dns.Msg) (*dns.Msg, error) {
	client := dns.Client{Net: transport, Timeout: f.timeout}
	var conn *dns.Conn
	err := netns.Inside(f.namespace, func() (err error) {
		conn, err = client.Dial(netip.AddrPortFrom(server, network.DNSPort).String())
		return err
	})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	answer, _, err := client.ExchangeWithConn(query, conn)
	return answer, err
}
