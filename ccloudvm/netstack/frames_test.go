package netstack

import (
	"bytes"
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/miekg/dns"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/ciaocloud/ciao/internal/require"
)

// The stack builds the guest's frames too, because it looks at no destination MAC address.

func (s *Stack) datagram(to string, payload []byte) []byte {
	return s.udpFrame(netip.AddrPortFrom(guest, 4000), netip.MustParseAddrPort(to), payload)
}

func (s *Stack) query(server, name string, kind uint16) []byte {
	packed, _ := new(dns.Msg).SetQuestion(name, kind).SetEdns0(1232, false).Pack()
	return s.datagram(server+":53", packed)
}

func (s *Stack) lease(kind dhcpv4.MessageType, wanted net.IP) []byte {
	request, _ := dhcpv4.NewDiscovery(testMAC, dhcpv4.WithMessageType(kind), dhcpv4.WithOption(dhcpv4.OptRequestedIPAddress(wanted)))
	return s.udpFrame(netip.MustParseAddrPort("0.0.0.0:68"), netip.AddrPortFrom(broadcast, 67), request.ToBytes())
}

func (s *Stack) icmp(kind header.ICMPv4Type) []byte {
	return s.ipFrame(header.ICMPv4ProtocolNumber, guest, listed, []byte{byte(kind), 0, 0, 0, 0, 0, 0, 0})
}

func arp(from, wanted netip.Addr) []byte {
	return ethernet(header.ARPProtocolNumber, slices.Concat([]byte{0, 1, 8, 0, 6, 4, 0, 1}, testMAC, from.AsSlice(), make([]byte, 6), wanted.AsSlice()))
}

// payload is what follows the header of UDP or ICMP.
func payload(frame []byte) []byte {
	return header.IPv4(frame[header.EthernetMinimumSize:]).Payload()[8:]
}

func TestDNS(t *testing.T) {
	s, gateway := newStack(t)
	for _, c := range []struct {
		server, name   string
		kind           uint16
		rcode, answers int
	}{
		{"10.0.2.3", "Listed.TEST.", dns.TypeA, dns.RcodeSuccess, 1},
		{"192.0.2.53", "listed.test.", dns.TypeA, dns.RcodeSuccess, 1},
		{"10.0.2.3", "listed.test.", dns.TypeAAAA, dns.RcodeSuccess, 0},
		{"10.0.2.3", "listed.test.", dns.TypeTXT, dns.RcodeSuccess, 0},
		{"10.0.2.3", "other.test.", dns.TypeA, dns.RcodeNameError, 0},
		{"10.0.2.3", "other.test.", dns.TypeAAAA, dns.RcodeNameError, 0},
		{"10.0.2.3", "1.0.18.198.in-addr.arpa.", dns.TypePTR, dns.RcodeNameError, 0},
	} {
		var reply dns.Msg
		require.NoError(t, reply.Unpack(payload(s.receive(s.query(c.server, c.name, c.kind)))))
		if reply.Rcode != c.rcode || len(reply.Answer) != c.answers || len(reply.Ns) > 0 {
			t.Errorf("%v: %v", c, &reply)
		}
	}
	if got := gateway.logged(); !slices.Equal(got, []string{"other.test"}) {
		t.Errorf("reported: %q", got)
	}
}

func TestDHCP(t *testing.T) {
	s, _ := newStack(t)
	for want, request := range map[dhcpv4.MessageType][]byte{
		dhcpv4.MessageTypeOffer: s.lease(dhcpv4.MessageTypeDiscover, net.IP{10, 0, 2, 16}),
		dhcpv4.MessageTypeAck:   s.lease(dhcpv4.MessageTypeRequest, guest.AsSlice()),
		dhcpv4.MessageTypeNak:   s.lease(dhcpv4.MessageTypeRequest, net.IP{10, 0, 2, 16}),
	} {
		reply, err := dhcpv4.FromBytes(payload(s.receive(request)))
		require.NoError(t, err)
		lends := reply.YourIPAddr.Equal(guest.AsSlice()) && len(reply.Router()) == 1 && len(reply.DNS()) == 1 && reply.HostName() == "box"
		if reply.MessageType() != want || lends == (want == dhcpv4.MessageTypeNak) {
			t.Errorf("want %s, got %s", want, reply.Summary())
		}
	}
}

func TestOtherFrames(t *testing.T) {
	s, gateway := newStack(t)
	if reply := s.receive(arp(guest, router)); !bytes.HasPrefix(reply, slices.Concat(testMAC, hardwareAddress(router))) {
		t.Errorf("the ARP reply: %x", reply)
	}
	fragment := s.query("10.0.2.3", "listed.test.", dns.TypeA)
	header.IPv4(fragment[header.EthernetMinimumSize:]).SetFlagsFragmentOffset(header.IPv4FlagMoreFragments, 0)
	for name, frame := range map[string][]byte{
		"a probe for the guest's address": arp(netip.IPv4Unspecified(), guest),
		"ARP for the guest's address":     arp(guest, guest),
		"IPv6":                            ethernet(header.IPv6ProtocolNumber, make([]byte, 60)),
		"a fragment":                      fragment,
		"multicast":                       s.datagram("224.0.0.251:5353", nil),
		"broadcast":                       s.datagram("10.0.2.255:137", nil),
		"an ICMP error":                   s.icmp(header.ICMPv4DstUnreachable),
		"another source":                  s.udpFrame(netip.MustParseAddrPort("172.17.0.2:1"), netip.AddrPortFrom(listed, 1), nil),
	} {
		if reply := s.receive(frame); reply != nil {
			t.Errorf("%s got the reply %x", name, reply)
		}
	}
	for _, frame := range [][]byte{s.datagram("198.18.0.1:443", []byte("QUIC")), s.icmp(header.ICMPv4Echo)} {
		reply := header.ICMPv4(header.IPv4(s.receive(frame)[header.EthernetMinimumSize:]).Payload())
		if reply.Code() != header.ICMPv4AdminProhibited || !bytes.HasPrefix(frame[header.EthernetMinimumSize:], reply.Payload()) {
			t.Errorf("%x got the reply %x", frame, reply)
		}
	}
	if got := gateway.logged(); len(got) != 2 || got[0] != "198.18.0.1:443 only TCP leaves a sandbox" {
		t.Errorf("reported: %q", got)
	}
}

// FuzzFrames gives a stack two frames of a guest.
func FuzzFrames(f *testing.F) {
	s, _ := newStack(f)
	segment := func(flags header.TCPFlags) []byte {
		tcp := make(header.TCP, header.TCPMinimumSize)
		tcp.Encode(&header.TCPFields{SrcPort: 4000, DstPort: echoPort, DataOffset: header.TCPMinimumSize, Flags: flags, WindowSize: 1000})
		return s.ipFrame(header.TCPProtocolNumber, guest, listed, tcp)
	}
	f.Add(arp(guest, router), s.lease(dhcpv4.MessageTypeRequest, guest.AsSlice()))
	f.Add(s.query("10.0.2.3", "listed.test.", dns.TypeA), s.icmp(header.ICMPv4Echo))
	f.Add(segment(header.TCPFlagSyn), segment(header.TCPFlagAck))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		s, _ := newStack(t)
		for _, frame := range [][]byte{first, second} {
			reply := header.Ethernet(s.receive(frame))
			if reply == nil || reply.Type() == header.ARPProtocolNumber {
				continue
			}
			if packet := header.IPv4(reply[header.EthernetMinimumSize:]); int(packet.TotalLength()) != len(packet) || !packet.IsChecksumValid() {
				t.Errorf("the reply is invalid: %x", reply)
			}
		}
	})
}
