package loginfile

import (
	"crypto/x509"
	"testing"
)

func TestDefaultAddressWorksElsewhere(t *testing.T) {
	server := &x509.Certificate{DNSNames: []string{"localhost", "inner", "outer"}}
	for _, test := range []struct{ used, configured, want string }{
		{"outer:443", "inner:8889", "outer:443"},
		{"localhost:9000", "inner:8889", "inner:8889"},
		{"[::1]:8889", "inner:8889", "inner:8889"},
		{"localhost:8889", "unnamed:8889", "localhost:8889"},
		{"localhost:8889", "", "localhost:8889"}, // an older controller
	} {
		if got := defaultAddress(server, test.used, test.configured); got != test.want {
			t.Errorf("%+v: got %s", test, got)
		}
	}
}
