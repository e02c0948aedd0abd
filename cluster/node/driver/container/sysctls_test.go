package container

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

func TestSysctlOrderMatters(t *testing.T) {
	for names, want := range map[string]bool{
		"net.core.somaxconn net.ipv4.ip_forward":                     false,
		"net.ipv4.conf.all.rp_filter net.ipv4.conf.eth0.arp_ignore":  false,
		"net.ipv4.conf.default.rp_filter":                            true,
		"net.ipv6.conf.all.forwarding net.ipv6.conf.eth0.forwarding": true,
		"net.ipv4.ip_forward net.ipv4.conf.eth0.forwarding":          true,
	} {
		var spec cluster.WorkloadSpec
		spec.Sysctls = map[string]string{}
		for name := range strings.FieldsSeq(names) {
			spec.Sysctls[name] = "1"
		}
		if got := sysctlOrderMatters(spec); got != want {
			t.Errorf("%s: %v", names, got)
		}
	}
}
