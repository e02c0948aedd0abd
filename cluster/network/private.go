package network

import (
	"net/netip"
	"slices"
)

// privateRanges are where operators have their own networks: RFC 1918, shared address space
// (RFC 6598), protocol assignments (RFC 6890) and unique local addresses (RFC 4193). Link-local
// addresses are never routed anyway.
var privateRanges = []netip.Prefix{
	netip.MustParsePrefix("10.0.0.0/8"),
	netip.MustParsePrefix("100.64.0.0/10"),
	netip.MustParsePrefix("172.16.0.0/12"),
	netip.MustParsePrefix("192.0.0.0/24"),
	netip.MustParsePrefix("192.168.0.0/16"),
	netip.MustParsePrefix("fc00::/7"),
}

// PrivateRanges returns prefixes that cover all private addresses except the allowed ones.
func PrivateRanges(allowed []netip.Prefix) (closed []netip.Prefix) {
	for _, prefix := range privateRanges {
		closed = append(closed, subtract(prefix, allowed)...)
	}
	return closed
}

// NeverForwarded returns the destinations that every CNCI drops, however it is configured.
func NeverForwarded() (closed []netip.Prefix) {
	for _, prefix := range slices.Concat(neverRouted, neverRouted6) {
		closed = append(closed, netip.MustParsePrefix(prefix))
	}
	for _, address := range metadata {
		closed = append(closed, netip.PrefixFrom(address, address.BitLen()))
	}
	return closed
}

// subtract halves a prefix until each part is outside all holes, or inside one.
func subtract(prefix netip.Prefix, holes []netip.Prefix) []netip.Prefix {
	covers := func(hole netip.Prefix) bool { return hole.Bits() <= prefix.Bits() && hole.Overlaps(prefix) }
	switch {
	case slices.ContainsFunc(holes, covers):
		return nil
	case !slices.ContainsFunc(holes, prefix.Overlaps):
		return []netip.Prefix{prefix}
	}
	bits, bytes := prefix.Bits(), prefix.Addr().AsSlice()
	bytes[bits/8] |= 0x80 >> (bits % 8)
	upper, _ := netip.AddrFromSlice(bytes)
	return append(subtract(netip.PrefixFrom(prefix.Addr(), bits+1), holes), subtract(netip.PrefixFrom(upper, bits+1), holes)...)
}
