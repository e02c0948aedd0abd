package forward

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

func static(protocol, host string, guest uint16) qemu.Forward {
	return qemu.Forward{Protocol: protocol, Host: netip.MustParseAddrPort(host), Guest: guest}
}

// listening parses words such as 127.0.0.1:80 and [::1]:53/udp.
func listening(words string) listeners {
	l := listeners{}
	for word := range strings.FieldsSeq(words) {
		protocol := tcp
		if rest, found := strings.CutSuffix(word, "/udp"); found {
			word, protocol = rest, udp
		}
		at := netip.MustParseAddrPort(word)
		l[port{protocol, at.Port()}] = append(l[port{protocol, at.Port()}], at.Addr())
	}
	return l
}

func TestPlan(t *testing.T) {
	own := netip.MustParseAddr("127.1.1.1")
	web := []qemu.Forward{static(tcp, "127.1.1.1:8080", 80)}
	dns := []qemu.Forward{static(udp, "127.1.1.1:1053", 53), static(udp, "127.1.1.1:2053", 53)}
	auto := Config{Name: "vm", Address: own, Auto: true}
	for _, tt := range []struct {
		name      string
		config    Config
		listeners string
		want      []string
	}{
		{"QEMU keeps a port without a server", Config{Static: web}, "127.0.0.1:80/udp 127.0.0.1:81", nil},
		{"QEMU keeps what it reaches", Config{Static: web}, "[::1]:80 10.0.2.15:80", nil},
		{"IPv4 is preferred", Config{Static: web}, "[::1]:80 127.0.0.1:80", []string{"127.1.1.1:8080 127.0.0.1:80"}},
		{"QEMU keeps SSH", Config{Static: []qemu.Forward{static(tcp, "127.1.1.1:10022", 22)}}, "[::1]:22", nil},
		{"QEMU keeps one UDP forward", Config{Static: dns[:1]}, "0.0.0.0:53/udp", nil},
		{"two UDP forwards to one port", Config{Static: dns}, "0.0.0.0:53/udp", []string{"127.1.1.1:1053 127.0.0.1:53", "127.1.1.1:2053 127.0.0.1:53"}},
		{"automatic", auto, "0.0.0.0:3000 [::]:3001 10.0.2.15:3002 [::1]:3000/udp", []string{
			"127.1.1.1:3000 127.0.0.1:3000", "127.1.1.1:3001 [::1]:3001", "127.1.1.1:3002 10.0.2.15:3002", "127.1.1.1:3000 [::1]:3000"}},
		{"not the system's or other networks'", auto, "0.0.0.0:22 127.0.0.53:53 0.0.0.0:68/udp 172.17.0.1:3000", nil},
		{"served by a static forward", Config{Address: own, Auto: true, Static: []qemu.Forward{static(tcp, "0.0.0.0:3000", 3000)}}, "0.0.0.0:3000", nil},
		{"used by a static forward", Config{Name: "vm", Address: own, Auto: true, Static: web}, "0.0.0.0:8080", []string{
			"the host port is forwarded to guest port 80; run `ccloudvm port add vm 18080:8080`"}},
		{"never beyond loopback", Config{Name: "vm", Address: netip.MustParseAddr("192.0.2.1"), Auto: true}, "0.0.0.0:3000/udp", []string{
			"automatic forwards bind only loopback addresses; run `ccloudvm port add vm 3000:3000/udp`"}},
	} {
		var got []string
		for _, r := range plan(tt.config, listening(tt.listeners), func(rule) bool { return false }) {
			if r.refusal == "" {
				r.refusal = fmt.Sprint(r.Host, r.target)
			}
			got = append(got, r.refusal)
		}
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tt.name, diff)
		}
	}
}

func TestOpenForwardsKeepTheirPlaceAtTheLimit(t *testing.T) {
	guest := listeners{}
	const first, last = 2000, 2000 + MaxAuto
	for n := uint16(first); n <= last; n++ {
		guest[port{tcp, n}] = []netip.Addr{localhost}
	}
	for _, r := range plan(Config{Address: localhost, Auto: true}, guest, func(r rule) bool { return r.Guest == last }) {
		if refused := strings.Contains(r.refusal, "limit of 256"); refused != (r.Guest == last-1) {
			t.Errorf("port %d: %q", r.Guest, r.refusal)
		}
	}
}
