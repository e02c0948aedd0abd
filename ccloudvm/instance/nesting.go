package instance

import (
	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/arch"
)

// LimitNesting returns the accelerator that a workload boots with. An emulated guest gets either
// nested KVM or parallel CPUs, because together they crash it (ADR 135). If the prober has already
// set a.OneThread, QEMU is older than 8.1, and only workloads that run VMs get nested KVM.
func LimitNesting(a qemu.Accelerator, spec ccloudvm.Spec) qemu.Accelerator {
	switch crashes := a.CrashesWhenNesting(spec.VM.CPUs); {
	case !spec.RunsVMs() && (crashes || a.OneThread && arch.Of(a.Arch).PC):
		a = a.WithoutNesting()
	case crashes:
		a.OneThread = true
		a.Reason += " The guest's CPUs share one core, so that it can run VMs safely."
	}
	return a
}
