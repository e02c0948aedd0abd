package supervisor

import (
	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/arch"
)

// LimitNesting returns the accelerator that a workload boots with. An emulated guest gets either
// nested KVM or several CPUs (ADR 135). With QEMU before 8.1, which a.OneThread indicates, even a
// guest with one CPU gets nested KVM only if its workload runs VMs.
func LimitNesting(a qemu.Accelerator, spec ccloudvm.Spec) qemu.Accelerator {
	switch several := spec.VM.CPUs > 1; {
	case a.Kind == qemu.KVM || !arch.Of(a.Arch).PC:
	case !spec.RunsVMs() && (several || a.OneThread):
		a = a.WithoutNesting()
	case several:
		a.OneCPU = true
		a.Reason += " The guest gets one CPU, so that it can run VMs."
	}
	return a
}
