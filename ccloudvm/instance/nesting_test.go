package instance

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

func TestEmulatedGuestHasNestingOrParallelCPUs(t *testing.T) {
	one, two := ccloudvm.VM{CPUs: 1}, ccloudvm.VM{CPUs: 2}
	emulator, old := qemu.Accelerator{Kind: qemu.TCG, Arch: "amd64"}, qemu.Accelerator{Kind: qemu.TCG, Arch: "amd64", OneThread: true}
	for name, tt := range map[string]struct {
		accelerator       qemu.Accelerator
		spec              ccloudvm.Spec
		nested, oneThread bool
	}{
		"one CPU":              {emulator, ccloudvm.Spec{VM: one}, true, false},
		"two CPUs":             {emulator, ccloudvm.Spec{VM: two}, false, false},
		"needs_nested_vm":      {emulator, ccloudvm.Spec{VM: two, NeedsNestedVM: true}, true, true},
		"images":               {emulator, ccloudvm.Spec{VM: two, Images: []string{"tiny"}}, true, true},
		"an old QEMU":          {old, ccloudvm.Spec{VM: one}, false, true},
		"images on an old one": {old, ccloudvm.Spec{VM: two, Images: []string{"tiny"}}, true, true},
		"KVM":                  {qemu.Accelerator{Kind: qemu.KVM}, ccloudvm.Spec{VM: two}, true, false},
	} {
		a := LimitNesting(tt.accelerator, tt.spec)
		if strings.Contains(a.CPU, "svm=off") == tt.nested || a.OneThread != tt.oneThread {
			t.Errorf("%s: %+v", name, a)
		}
	}
}
