package instance

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

func TestEmulatedGuestHasNestingOrParallelCPUs(t *testing.T) {
	two := ccloudvm.VM{CPUs: 2}
	for name, tt := range map[string]struct {
		kind              qemu.Kind
		spec              ccloudvm.Spec
		nested, oneThread bool
	}{
		"one CPU":         {qemu.TCG, ccloudvm.Spec{VM: ccloudvm.VM{CPUs: 1}}, true, false},
		"two CPUs":        {qemu.TCG, ccloudvm.Spec{VM: two}, false, false},
		"needs_nested_vm": {qemu.TCG, ccloudvm.Spec{VM: two, NeedsNestedVM: true}, true, true},
		"images":          {qemu.TCG, ccloudvm.Spec{VM: two, Images: []string{"tiny"}}, true, true},
		"KVM":             {qemu.KVM, ccloudvm.Spec{VM: two, NeedsNestedVM: true}, true, false},
	} {
		a := LimitNesting(qemu.Accelerator{Kind: tt.kind, Arch: "amd64"}, tt.spec)
		if strings.Contains(a.CPU, "svm=off") == tt.nested || a.OneThread != tt.oneThread {
			t.Errorf("%s: %+v", name, a)
		}
	}
}
