package supervisor

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestSandboxDoesNotWaitForDNS(t *testing.T) {
	for name, c := range map[string]struct {
		egress   ccloudvm.Egress
		kernel   string
		replaced bool
	}{
		"a sandbox":              {ccloudvm.Egress{ccloudvm.EgressNone}, "", true},
		"one with a built image": {ccloudvm.Egress{ccloudvm.EgressNone}, "/vmlinuz", false},
		"no sandbox":             {},
	} {
		r := &state.Record{Name: "vm", Spec: ccloudvm.Spec{VM: ccloudvm.VM{Arch: arch.AMD64, Egress: c.egress}}}
		r.Image.Kernel = c.kernel
		m, err := Machine(r, state.Layout{State: "/"}, qemu.Accelerator{}, "/run")
		require.NoError(t, err)
		dropIn := m.Credentials["systemd.unit-dropin.systemd-networkd-wait-online.service"]
		if strings.Contains(dropIn, "\nExecStart=\n") != c.replaced {
			t.Errorf("%s has the drop-in %q", name, dropIn)
		}
	}
}
