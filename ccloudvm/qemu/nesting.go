package qemu

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/ciaocloud/ciao/internal/arch"
)

// Nesting says why guests cannot use KVM themselves. It is zero if no obstacle is known.
type Nesting struct {
	Problem string
	Fix     string // a command that removes the problem, if there is one
}

// Nesting examines nested virtualisation under an accelerator. An emulated guest also needs
// [Accelerator.OneCPU] to use it reliably.
func (p Prober) Nesting(_ context.Context, kind Kind) Nesting {
	if a := arch.Of(p.Arch); !a.PC {
		return Nesting{Problem: a.Name + " guests have no nested KVM"}
	}
	if kind == KVM {
		return kvmNesting(os.DirFS("/sys/module"))
	}
	return Nesting{}
}

func kvmNesting(modules fs.FS) Nesting {
	for _, module := range []string{"kvm_intel", "kvm_amd"} {
		value, err := fs.ReadFile(modules, module+"/parameters/nested")
		if err != nil {
			continue
		}
		if on := strings.TrimSpace(string(value)); on == "Y" || on == "1" {
			return Nesting{}
		}
		// The last file of modprobe.d wins. modprobe -r refuses while a VM runs.
		return Nesting{"nested KVM is disabled on this host", fmt.Sprintf(
			"echo 'options %s nested=1' | sudo tee /etc/modprobe.d/zz-nested-kvm.conf && sudo modprobe -r %[1]s && sudo modprobe %[1]s", module)}
	}
	return Nesting{Problem: "this host's KVM does not support nesting"}
}

// racyEmulator returns QEMU's version if it can keep stale translations of patched code, and
// otherwise "". 8.1 fixed that ("accel/tcg: Always lock pages before translation").
func (p Prober) racyEmulator(ctx context.Context) string { return racyVersion(p.banner(ctx)) }

func racyVersion(banner string) string {
	return versionBefore(banner, 8, 1)
}

// VCPUs returns the number of vCPUs that a machine gets if it asks for wanted.
func (a Accelerator) VCPUs(wanted int) int {
	if a.OneCPU {
		return 1
	}
	return wanted
}

// CrashesWhenNesting reports whether a guest with that many vCPUs would crash if it ran VMs. It
// then needs [Accelerator.OneCPU] or [Accelerator.WithoutNesting]. [Accelerator.OneThread] also
// prevents the crash, but nested VMs may then hang (ADR 135).
func (a Accelerator) CrashesWhenNesting(vcpus int) bool {
	return a.Kind != KVM && arch.Of(a.Arch).PC && a.VCPUs(vcpus) > 1 && !a.OneThread
}

// WithoutNesting returns an emulator whose processor lacks virtualisation.
func (a Accelerator) WithoutNesting() Accelerator {
	_, cpu := a.options(0, 0)
	a.CPU = cpu + arch.Of(a.Arch).NoNesting
	return a
}
