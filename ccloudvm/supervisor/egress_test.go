package supervisor

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestSandboxMachine(t *testing.T) {
	for name, c := range map[string]struct {
		kernel  string
		userNet bool
		has     []string
		lacks   []string
	}{
		"a new one":                 {"", false, []string{"dgram,id=net0", "host_mtu=", "elevateprivileges=deny,spawn=deny"}, []string{"user,", "wait-online"}},
		"an old one":                {"", true, []string{"restrict=on", "guestfwd=", "wait-online"}, []string{"dgram", "host_mtu"}},
		"an old one, a built image": {"/vmlinuz", true, []string{"restrict=on"}, []string{"wait-online"}},
	} {
		r := &state.Record{Name: "vm", Spec: ccloudvm.Spec{VM: ccloudvm.VM{Arch: arch.AMD64, CPUs: 1, MemMiB: 16, Egress: ccloudvm.Egress{ccloudvm.EgressNone}}}}
		r.Image.Kernel = c.kernel
		s := &supervisor{record: r, layout: state.Layout{State: t.TempDir()}, sockets: "/run", userNet: c.userNet}
		require.NoError(t, os.MkdirAll(s.layout.Dir("vm"), 0o700))
		m, err := Machine(r, s.layout, qemu.Accelerator{}, s.sockets)
		require.NoError(t, err)
		require.NoError(t, s.confine(&m, nil))
		s.closeNetstack()
		arguments, err := m.Args()
		require.NoError(t, err)
		line := strings.Join(arguments, " ")
		for _, word := range append(c.has, c.lacks...) {
			if has := strings.Contains(line, word); has != slices.Contains(c.has, word) {
				t.Errorf("%s: that the arguments have %q is %t", name, word, has)
			}
		}
	}
}
