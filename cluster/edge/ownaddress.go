package edge

import (
	"cmp"
	"net"
	"net/netip"
)

// FollowAddress returns previous if the link still has that address, and otherwise the link's first
// IPv4 address. If the link has none, as early in a boot, it returns previous.
func FollowAddress(link string, previous netip.Addr) netip.Addr {
	found, err := net.InterfaceByName(link)
	if err != nil {
		return previous
	}
	addresses, _ := found.Addrs() // none if the link is gone
	return follow(addresses, previous)
}

func follow(addresses []net.Addr, previous netip.Addr) netip.Addr {
	var first netip.Addr
	for _, text := range addresses {
		prefix, _ := netip.ParsePrefix(text.String()) // an invalid one matches no case
		switch address := prefix.Addr(); {
		case address == previous:
			return previous
		case address.Is4() && address.IsGlobalUnicast():
			first = cmp.Or(first, address)
		}
	}
	return cmp.Or(first, previous)
}
