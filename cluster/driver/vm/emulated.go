package vm

import (
	"bytes"
	"os"
)

// Emulated says whether this machine is a guest that QEMU emulates (its TCG names its processors
// so). Virtual machines run in it by an emulation of hardware virtualisation, by which QEMU 7.2 now
// and then gives the guest's kernel an interrupt at the wrong moment: two of about forty machines
// that booted took the whole guest down with them.
func Emulated() bool {
	processors, err := os.ReadFile("/proc/cpuinfo")
	return err == nil && bytes.Contains(processors, []byte("QEMU TCG CPU"))
}
