package vm

import (
	"bytes"
	"os"

	"github.com/ciaocloud/ciao/internal/arch"
)

// Emulated says whether this machine is a guest that QEMU emulates (its TCG names its processors
// so). Virtual machines run in it by an emulation of hardware virtualisation, by which QEMU 7.2 now
// and then gives the guest's kernel an interrupt at the wrong moment: two of about forty machines
// that booted took the whole guest down with them.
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
