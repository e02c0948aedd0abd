package supervisor

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

func TestEmulatedGuestHasNestingOrSeveralCPUs(t *testing.T) {
	one, two := ccloudvm.VM{CPUs: 1}, ccloudvm.VM{CPUs: 2}
	emulator, old := qemu.Accelerator{Kind: qemu.TCG, Arch: "amd64"}, qemu.Accelerator{Kind: qemu.TCG, Arch: "amd64", OneThread: true}
	for name, tt := range map[string]struct {
		accelerator qemu.Accelerator
		spec        ccloudvm.Spec
		nested      bool
		vcpus       int
	}{
		"one CPU":              {emulator, ccloudvm.Spec{VM: one}, true, 1},
		"two CPUs":             {emulator, ccloudvm.Spec{VM: two}, false, 2},
		"needs_nested_vm":      {emulator, ccloudvm.Spec{VM: two, NeedsNestedVM: true}, true, 1},
		"images":               {emulator, ccloudvm.Spec{VM: two, Images: []string{"tiny"}}, true, 1},
		"an old QEMU":          {old, ccloudvm.Spec{VM: one}, false, 1},
		"images on an old one": {old, ccloudvm.Spec{VM: two, Images: []string{"tiny"}}, true, 1},
		"KVM":                  {qemu.Accelerator{Kind: qemu.KVM}, ccloudvm.Spec{VM: two}, true, 2},
	} {
		a := LimitNesting(tt.accelerator, tt.spec)
		if strings.Contains(a.CPU, "svm=off") == tt.nested || a.VCPUs(tt.spec.VM.CPUs) != tt.vcpus {
			t.Errorf("%s: %+v", name, a)
		}
	}
}
