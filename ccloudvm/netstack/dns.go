package netstack

import (
	"net"
	"strings"
	"time"

	"github.com/miekg/dns"
)

const (
	dnsPort = 53
	dnsTTL  = 60 // seconds
	// maxQueries bounds the replies that wait for a guest. Each costs more memory than its size.
	maxQueries   = 100
	dnsIdleLimit = 30 * time.Second
)

// answerDNS answers a query from what the gateway knows, or returns nil if the message is no query.
// A negative answer has no SOA record, so that resolvers do not cache it (RFC 2308, 5).
func (s *Stack) answerDNS(message []byte) []byte {
	var query dns.Msg
	if len(message) > maxQuery || query.Unpack(message) != nil || query.Response || query.Opcode != dns.OpcodeQuery || len(query.Question) != 1 {
		return nil
	}
	reply := new(dns.Msg).SetReply(&query)
	reply.RecursionAvailable, reply.Compress = true, true
	if edns := query.IsEdns0(); edns != nil {
		reply.SetEdns0(maxQuery, edns.Do())
	}
	question := query.Question[0]
	name := strings.ToLower(strings.TrimSuffix(question.Name, "."))
	address, known := s.gateway.Resolve(name)
	if !known {
		reply.Rcode = dns.RcodeNameError
	}
	if question.Qtype == dns.TypeA && known {
		reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: question.Name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: dnsTTL}, A: address.AsSlice()}}
	} else if question.Qtype == dns.TypeA { // a lookup asks for other types too
		s.gateway.Unresolved(name)
	}
	packed, err := reply.Pack()
	if err != nil {
		return nil
	}
	return packed
}

// serveDNS answers the queries on a TCP connection.
func (s *Stack) serveDNS(conn net.Conn) {
	framed, query := &dns.Conn{Conn: conn}, make([]byte, maxQuery)
	for range maxQueries {
		_ = conn.SetDeadline(time.Now().Add(dnsIdleLimit)) // it cannot fail
		n, err := framed.Read(query)
		if err != nil {
			return
		}
		reply := s.answerDNS(query[:n])
		if reply == nil {
			return
		}
		if _, err := framed.Write(reply); err != nil {
			return
		}
	}
}
