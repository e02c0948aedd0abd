package instance

import (
	"context"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/arch"
)

// LimitNesting returns the accelerator that a workload boots with. It disables nested KVM if QEMU's
// emulation of it is faulty, unless the workload requires it.
func LimitNesting(ctx context.Context, p qemu.Prober, a qemu.Accelerator, spec ccloudvm.Spec) qemu.Accelerator {
	if a.Kind == qemu.KVM || spec.NeedsNestedVM || !arch.Of(a.Arch).PC {
		return a
	}
	if n := p.Nesting(ctx, a.Kind); n.Problem != "" {
		a = a.WithoutNesting()
		a.Reason += " The guest has no KVM, because " + n.Problem + "."
	}
	return a
}
