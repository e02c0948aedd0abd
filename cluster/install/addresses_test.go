package install

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestPublicAddressOfTheFirstMachine(t *testing.T) {
	for name, c := range map[string]struct {
		first            First
		controller, had  string
		address, written string
	}{
		"a new machine":             {First{PublicAddress: "203.0.113.7"}, "", "", "203.0.113.7", "203.0.113.7"},
		"with a name":               {First{PublicAddress: "203.0.113.7", Address: "one.test"}, "", "", "one.test", "203.0.113.7"},
		"a running one":             {First{PublicAddress: "203.0.113.7"}, "10.0.0.5:8889", "", "203.0.113.7", "203.0.113.7"},
		"a running one with a name": {First{PublicAddress: "203.0.113.7"}, "one.test:8889", "", "", "203.0.113.7"},
		"repeated":                  {First{PublicAddress: "203.0.113.7"}, "10.0.0.5:8889", "203.0.113.7", "", ""},
	} {
		var had config.Cluster
		had.Controller.Address, had.Network.PublicAddress = c.controller, c.had
		keys, err := c.first.place(had)
		require.NoError(t, err)
		written, _ := keys["public_address"].(string)
		if diff := cmp.Diff([]string{c.address, c.written}, []string{c.first.Address, written}); diff != "" {
			t.Errorf("%s: the address and the key (-want +got):\n%s", name, diff)
		}
	}
	for _, text := range []string{"one.test", "203.0.113.7/32", "2001:db8::1", "127.0.0.1", "0.0.0.0", "203.0.113.7:8889"} {
		if checkPublicAddress(text) == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
