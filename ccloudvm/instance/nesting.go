package instance

import (
	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/arch"
)

// LimitNesting returns the accelerator that a workload boots with. An emulated guest gets either
// nested KVM or several CPUs (ADR 135). If the prober has set a.OneThread, QEMU is older than 8.1,
// and only workloads that run VMs get nested KVM.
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
