package qemu

import (
	"fmt"

	"github.com/ciaocloud/ciao/internal/arch"
)

// Kind names an accelerator.
type Kind string

// The accelerators.
const (
	KVM Kind = "kvm" // hardware virtualisation
	TCG Kind = "tcg" // emulation; everything works, about ten times slower
)

// Accelerator is how a machine's CPU is run. The zero value means TCG.
type Accelerator struct {
	Kind Kind `json:"kind"`

	// Arch is the guest's architecture, "amd64" or "arm64"; "" means the host's.
	Arch string `json:"arch,omitempty"`

	// CPU is the CPU model; "" means the best one of the kind.
	CPU string `json:"cpu,omitempty"`

	// OneThread makes TCG run all vCPUs on one host thread. With a thread for each, QEMU before 8.1
	// can keep a stale translation of code that another vCPU has patched. Linux patches itself
	// while it runs, and then hangs or panics. In every version, parallel vCPUs also corrupt the
	// state of nested virtualisation (ADR 135).
	OneThread bool `json:"one_thread,omitempty"`

	// OneCPU gives the machine one vCPU, whatever [Machine.VCPUs] says. Nested VMs in an emulated
	// guest are reliable only then (ADR 135).
	OneCPU bool `json:"one_cpu,omitempty"`

	// Reason says in one sentence why this accelerator was chosen, for users to read.
	Reason string `json:"reason,omitempty"`

	// Provisional means that TCG was chosen because the KVM trial timed out. Do not cache the
	// choice: the next trial may succeed.
	Provisional bool `json:"-"`
}

// TimeScale is the factor by which limits meant for hardware virtualisation should be stretched.
func (a Accelerator) TimeScale() int {
	if a.Kind == KVM {
		return 1
	}
	return 10
}

// OverheadMiB is what QEMU may need for translated code, beside the memory of a machine of that
// size.
func (a Accelerator) OverheadMiB(memoryMiB int) int {
	switch {
	case a.Kind == KVM:
		return 0
	case memoryMiB < 512: // a small machine runs little code
		return 128
	}
	return 1024
}

// options are the values of -accel and -cpu for a machine of that size.
func (a Accelerator) options(vcpus, memoryMiB int) (accel, cpu string) {
	if a.Kind == KVM {
		accel, cpu = "kvm", "host"
	} else {
		threads := "multi"
		if a.OneThread && vcpus > 1 {
			threads = "single"
		}
		// tb-size: MiB for translated code; when they are full, all of it is thrown away and
		// translated again, which with 256 happened every few seconds while a Docker Engine worked
		// in the guest.
		accel = fmt.Sprintf("tcg,thread=%s,tb-size=%d", threads, a.OverheadMiB(memoryMiB))
		cpu = arch.Of(a.Arch).EmulatedCPU
	}
	if a.CPU != "" {
		cpu = a.CPU
	}
	return accel, cpu
}

// kernelArguments are what a Linux kernel that is started directly is told because of the
// accelerator.
func (a Accelerator) kernelArguments() string {
	if a.Kind == KVM {
		return ""
	}
	// Translated code belongs to a virtual address: with random ones every start of a program is
	// translated anew. The rest leaves out clearing memory twice, self-tests of ciphers and a
	// search of all symbols, and shortens the wait behind each module.
	return "norandmaps " + arch.Of(a.Arch).EmulatedKernel + " init_on_alloc=0 cryptomgr.notests " +
		"initcall_blacklist=ftrace_check_for_weak_functions rcupdate.rcu_expedited=1"
}
