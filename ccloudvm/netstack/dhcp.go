package netstack

import (
	"net"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
)

const (
	leaseTime = 24 * time.Hour
	maxQuery  = 1500 // bytes of a DHCP or DNS message
)

// answerDHCP lends the guest its one address. It returns nil if a message needs no reply.
//
// The lease has no search domains. With a listed *.DOMAIN among them, every name would resolve.
func (s *Stack) answerDHCP(message []byte) []byte {
	request, err := dhcpv4.FromBytes(message[:min(len(message), maxQuery)])
	if err != nil || request.OpCode != dhcpv4.OpcodeBootRequest {
		return nil
	}
	options := []dhcpv4.Modifier{
		dhcpv4.WithYourIP(guest.AsSlice()), dhcpv4.WithNetmask(net.CIDRMask(subnet.Bits(), 32)), dhcpv4.WithLeaseTime(uint32(leaseTime.Seconds())),
		dhcpv4.WithRouter(router.AsSlice()), dhcpv4.WithDNS(nameServer.AsSlice()), dhcpv4.WithOption(dhcpv4.OptHostName(s.hostname)),
	}
	kind := dhcpv4.MessageTypeAck
	switch wanted := request.RequestedIPAddress(); {
	case request.MessageType() == dhcpv4.MessageTypeDiscover:
		kind = dhcpv4.MessageTypeOffer
	case request.MessageType() != dhcpv4.MessageTypeRequest:
		return nil
	case wanted != nil && !wanted.Equal(guest.AsSlice()):
		kind, options = dhcpv4.MessageTypeNak, nil
	}
	reply, err := dhcpv4.NewReplyFromRequest(request, append(options, dhcpv4.WithMessageType(kind), dhcpv4.WithOption(dhcpv4.OptServerIdentifier(router.AsSlice())))...)
	if err != nil {
		return nil
	}
	return reply.ToBytes()
}
