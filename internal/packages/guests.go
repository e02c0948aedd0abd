package packages

import (
	"slices"

	"github.com/ciaocloud/ciao/internal/arch"
)

// ForGuests lists what VMs of an architecture need on this machine.
func ForGuests(a arch.Arch) []Need {
	needs := slices.DeleteFunc(all(a), func(n Need) bool { return n.For&Machines == 0 })
	if a.Native() {
		return needs
	}
	// Since Debian 13, qemu-user-static only stands for qemu-user-binfmt.
	return append(needs, Need{
		Name: "qemu-user-static", Why: "builds images for " + a.Name, For: Machines, Optional: true,
		has: func() bool { _, found := a.FindEmulator(); return found },
	}.names("qemu-user-static qemu-user-binfmt", "qemu-user-static", "qemu-user-static-binfmt"))
}

func qemu(a arch.Arch) Need {
	p := a.QEMUPackage
	return Need{Name: a.QEMU, Why: "runs the virtual machines", For: Machines, least: "7.1"}.names(p.Apt, p.DNF, p.Pacman)
}

func uefi(a arch.Arch) Need {
	p := a.UEFIPackage
	return Need{
		Name: "UEFI firmware", Why: "is the UEFI firmware of virtual machines", For: Machines, Optional: a.PC,
		has: func() bool { _, found := a.FindUEFI(); return found },
	}.names(p.Apt, p.DNF, p.Pacman)
}
