package state

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
)

// TestWhere: --hostip 0.0.0.0 opens the workload's ports at every address, and SSH stays at the
// instance's own.
func TestWhere(t *testing.T) {
	own := netip.MustParseAddr("127.3.232.1")
	ssh := ccloudvm.Port{Host: ccloudvm.DefaultSSHHostPort, Guest: ccloudvm.SSHPort}
	for hostIP, want := range map[string]string{
		"":        "127.3.232.1:10022 127.3.232.1:8080 192.0.2.1:8081",
		"0.0.0.0": "127.3.232.1:10022 0.0.0.0:8080 192.0.2.1:8081",
	} {
		vm := ccloudvm.VM{HostIP: hostIP, Ports: []ccloudvm.Port{ssh, {Host: 8080, Guest: 80}, {Host: 8081, Guest: 80, HostIP: "192.0.2.1"}}}
		Everywhere(&vm)
		var got []string
		for _, p := range vm.Ports {
			got = append(got, Where(own, p).String())
		}
		if strings.Join(got, " ") != want {
			t.Errorf("host IP %q: %v, want %s", hostIP, got, want)
		}
	}
}
