package cli

import (
	"crypto/x509"
	"strings"
	"testing"
	"testing/fstest"
)

func TestRemedyFitsTheMachine(t *testing.T) {
	for name, test := range map[string]struct {
		root fstest.MapFS
		says string
	}{
		"first machine":  {fstest.MapFS{"etc/ciao/cluster.yaml": {}, "etc/ciao/admin.pem": {}}, "this is the cluster's first machine"},
		"joined machine": {fstest.MapFS{"etc/ciao/cluster.yaml": {}}, "on the cluster's first machine"},
		"singlevm":       {fstest.MapFS{"var/lib/ciao/singlevm/cluster.yaml": {}}, "singlevm env"},
		"laptop":         {},
	} {
		got := howToSelect(test.root, nil)
		if !strings.Contains(got, test.says) || strings.Contains(got, "singlevm") != (name == "singlevm") {
			t.Errorf("%s: %q", name, got)
		}
	}
}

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
