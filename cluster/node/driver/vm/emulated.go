package vm

import (
	"bytes"
	"os"

	"github.com/ciaocloud/ciao/internal/arch"
)

// Emulated reports whether this machine is itself a VM that QEMU runs without KVM. Nested VMs are
// then very slow, and reliable only if this machine has one vCPU (ADR 135).
func Emulated() bool {
	has := func(path, text string) bool {
		content, err := os.ReadFile(path)
		return err == nil && bytes.Contains(content, []byte(text))
	}
	if arch.Host().PC {
		return has("/proc/cpuinfo", "QEMU TCG CPU")
	}
	// arm64 processors have no name. QEMU's device tree calls an accelerated one arm-v8. With UEFI
	// there is SMBIOS instead, which tells KVM apart, but not the hypervisor of Apple (0x61).
	const tree = "/sys/firmware/devicetree/base/"
	return has(tree+"compatible", "linux,dummy-virt") && !has(tree+"cpus/cpu@0/compatible", "arm,arm") ||
		has("/sys/class/dmi/id/product_name", "QEMU Virtual Machine") && !has("/proc/cpuinfo", "implementer\t: 0x61")
}
