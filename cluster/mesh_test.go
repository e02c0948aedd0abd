package cluster

import (
	"net/netip"
	"testing"
)

func TestOnInternet(t *testing.T) {
	for address, want := range map[string]bool{
		"192.0.3.1": true, "100.128.0.1": true, "172.32.0.1": true,
		"10.0.0.1": false, "172.16.0.1": false, "192.168.1.1": false, "100.64.0.1": false, "127.0.0.1": false, "169.254.1.1": false, "198.51.100.1": false,
	} {
		if got := (Node{Underlay: []netip.Addr{netip.MustParseAddr(address)}}).OnInternet(); got != want {
			t.Errorf("%s: got %t, want %t", address, got, want)
		}
	}
}
