package network

import (
	"net/netip"
	"slices"
	"testing"
)

func TestPrivateRanges(t *testing.T) {
	var allowed []netip.Prefix
	for _, text := range []string{"10.1.2.3/32", "10.200.0.9/16", "192.0.0.0/2", "fd00:1::/32"} {
		allowed = append(allowed, netip.MustParsePrefix(text))
	}
	closed := PrivateRanges(allowed)
	for text, want := range map[string]bool{
		"10.1.2.2": true, "10.1.2.3": false, "10.1.2.4": true,
		"10.199.255.255": true, "10.200.0.0": false, "10.200.255.255": false, "10.201.0.0": true,
		"192.168.0.1": false, "100.127.255.255": true, "100.128.0.0": false,
		"fd00:1::1": false, "fd00:2::1": true,
	} {
		address := netip.MustParseAddr(text)
		if got := slices.ContainsFunc(closed, func(p netip.Prefix) bool { return p.Contains(address) }); got != want {
			t.Errorf("%s is closed: %t, want %t", text, got, want)
		}
	}
}
