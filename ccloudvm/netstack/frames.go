package netstack

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"gvisor.dev/gvisor/pkg/buffer"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/checksum"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
)

func toNetip(a tcpip.Address) netip.Addr   { return netip.AddrFrom4(a.As4()) }
func fromNetip(a netip.Addr) tcpip.Address { return tcpip.AddrFrom4(a.As4()) }

// hardwareAddress is what QEMU's user network derives from an IPv4 address.
func hardwareAddress(ip netip.Addr) []byte { return append([]byte{0x52, 0x55}, ip.AsSlice()...) }

// receive handles a frame of the guest, and returns the immediate reply, if there is one.
func (s *Stack) receive(frame header.Ethernet) []byte {
	if len(frame) < header.EthernetMinimumSize {
		return nil
	}
	switch body := frame[header.EthernetMinimumSize:]; frame.Type() {
	case header.ARPProtocolNumber:
		return s.receiveARP(header.ARP(body))
	case header.IPv4ProtocolNumber:
		return s.receiveIPv4(frame.SourceAddress(), header.IPv4(body))
	}
	return nil
}

// receiveARP answers for every address of the subnet but the guest's own.
func (s *Stack) receiveARP(request header.ARP) []byte {
	if !request.IsValid() || request.Op() != header.ARPRequest {
		return nil
	}
	wanted := netip.AddrFrom4([4]byte(request.ProtocolAddressTarget()))
	if wanted == guest || !subnet.Contains(wanted) || netip.AddrFrom4([4]byte(request.ProtocolAddressSender())) != guest {
		return nil
	}
	s.guestMAC.Store(tcpip.LinkAddress(request.HardwareAddressSender()))
	reply := make(header.ARP, header.ARPSize)
	reply.SetIPv4OverEthernet()
	reply.SetOp(header.ARPReply)
	copy(reply.HardwareAddressSender(), hardwareAddress(wanted))
	copy(reply.ProtocolAddressSender(), request.ProtocolAddressTarget())
	copy(reply.HardwareAddressTarget(), request.HardwareAddressSender())
	copy(reply.ProtocolAddressTarget(), request.ProtocolAddressSender())
	return s.appendFrame(nil, header.ARPProtocolNumber, wanted, reply)
}

// receiveIPv4 drops fragments, so that no memory is spent on reassembly. With this MTU, only a
// container's large datagram has any.
func (s *Stack) receiveIPv4(sender tcpip.LinkAddress, packet header.IPv4) []byte {
	if !packet.IsValid(len(packet)) || packet.More() || packet.FragmentOffset() != 0 {
		return nil
	}
	from, to := toNetip(packet.SourceAddress()), toNetip(packet.DestinationAddress())
	var datagram header.UDP
	var port uint16
	if packet.TransportProtocol() == header.UDPProtocolNumber {
		if datagram = packet.Payload(); len(datagram) < header.UDPMinimumSize {
			return nil
		}
		port = datagram.DestinationPort()
	}
	if port == dhcpv4.ServerPort {
		reply := s.answerDHCP(datagram.Payload())
		if reply == nil {
			return nil
		}
		s.guestMAC.Store(sender)
		// A client that renews its lease listens only on its address.
		client := broadcast
		if from == guest {
			client = guest
		}
		return s.udpFrame(netip.AddrPortFrom(router, port), netip.AddrPortFrom(client, dhcpv4.ClientPort), reply)
	}
	if from != guest || !to.IsGlobalUnicast() && !to.IsLinkLocalUnicast() || subnet.Contains(to) && to.As4()[3] == 255 {
		return nil
	}
	s.guestMAC.Store(sender)
	switch {
	case packet.TransportProtocol() == header.TCPProtocolNumber:
		whole := stack.NewPacketBuffer(stack.PacketBufferOptions{Payload: buffer.MakeWithData(packet[:packet.TotalLength()])})
		defer whole.DecRef()
		s.link.InjectInbound(header.IPv4ProtocolNumber, whole)
		return nil
	case port == dnsPort: // of any server, because some programs have their own list
		reply := s.answerDNS(datagram.Payload())
		if reply == nil {
			return nil
		}
		return s.udpFrame(netip.AddrPortFrom(to, port), netip.AddrPortFrom(guest, datagram.SourcePort()), reply)
	case packet.TransportProtocol() == header.ICMPv4ProtocolNumber:
		if message := packet.Payload(); len(message) == 0 || header.ICMPv4(message).Type() != header.ICMPv4Echo {
			return nil // an error must not be answered with another
		}
	}
	s.gateway.Rejected(netip.AddrPortFrom(to, port), "only TCP leaves a sandbox")
	return s.prohibitedFrame(packet)
}

// prohibitedFrame makes the sender of a packet fail at once (RFC 1812, 5.2.7.1).
func (s *Stack) prohibitedFrame(packet header.IPv4) []byte {
	quoted := packet[:min(int(packet.TotalLength()), int(packet.HeaderLength())+header.ICMPv4MinimumErrorPayloadSize)]
	message := header.ICMPv4(slices.Concat(make([]byte, header.ICMPv4MinimumSize), quoted))
	message.SetType(header.ICMPv4DstUnreachable)
	message.SetCode(header.ICMPv4AdminProhibited)
	message.SetChecksum(^checksum.Checksum(message, 0))
	return s.ipFrame(header.ICMPv4ProtocolNumber, router, guest, message)
}

func (s *Stack) udpFrame(from, to netip.AddrPort, payload []byte) []byte {
	datagram := header.UDP(slices.Concat(make([]byte, header.UDPMinimumSize), payload))
	datagram.Encode(&header.UDPFields{SrcPort: from.Port(), DstPort: to.Port(), Length: uint16(len(datagram))}) // no checksum
	return s.ipFrame(header.UDPProtocolNumber, from.Addr(), to.Addr(), datagram)
}

func (s *Stack) ipFrame(protocol tcpip.TransportProtocolNumber, from, to netip.Addr, payload []byte) []byte {
	ip := make(header.IPv4, header.IPv4MinimumSize)
	ip.Encode(&header.IPv4Fields{TotalLength: uint16(len(ip) + len(payload)), TTL: 64, Protocol: uint8(protocol), SrcAddr: fromNetip(from), DstAddr: fromNetip(to)})
	ip.SetChecksum(^ip.CalculateChecksum())
	return s.appendFrame(nil, header.IPv4ProtocolNumber, router, ip, payload)
}

// appendFrame appends a frame for the guest from the device with an address of the subnet.
func (s *Stack) appendFrame(frame []byte, protocol tcpip.NetworkProtocolNumber, from netip.Addr, body ...[]byte) []byte {
	frame = append(frame, s.guestMAC.Load().(tcpip.LinkAddress)...)
	frame = append(frame, hardwareAddress(from)...)
	frame = binary.BigEndian.AppendUint16(frame, uint16(protocol))
	for _, part := range body {
		frame = append(frame, part...)
	}
	return frame
}
