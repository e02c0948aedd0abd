package packages

import (
	"context"
	"os"
	"slices"

	"github.com/ciaocloud/ciao/internal/arch"
)

// ForGuests lists what VMs of an architecture need on this machine.
func ForGuests(a arch.Arch) []Need {
	needs := slices.DeleteFunc(all(a), func(n Need) bool { return n.For&Machines == 0 })
	// Distributions whose QEMU includes the old virtiofsd have no package of the new one.
	installed := programs("virtiofsd", "/usr/libexec/virtiofsd", "/usr/lib/virtiofsd", "/usr/lib/qemu/virtiofsd")
	needs = append(needs, Need{Name: "virtiofsd", Why: "makes mounts faster", For: Machines, Optional: true, has: installed}.
		names("virtiofsd", "virtiofsd", "virtiofsd"))
	if a.Native() {
		return needs
	}
	// Since Debian 13, qemu-user-static only stands for qemu-user-binfmt.
	return append(needs, Need{
		Name: "qemu-user-static", Why: "builds images for " + a.Name, For: Machines, Optional: true,
		has: func() bool { _, found := a.FindEmulator(); return found },
	}.names("qemu-user-static qemu-user-binfmt", "qemu-user-static", "qemu-user-static-binfmt"))
}

// RegisterEmulator registers the installed qemu-user of a foreign architecture with the kernel,
// until the next reboot. Its package does that only where systemd runs.
func (i Installer) RegisterEmulator(ctx context.Context, a arch.Arch) error {
	const register = arch.BinfmtDir + "/register"
	rule, found := a.FindEmulator()
	if a.Native() || !found {
		return nil
	}
	if _, err := os.Stat(register); err != nil {
		if err := i.AsRoot(ctx, []string{"mount", "-t", "binfmt_misc", "binfmt_misc", arch.BinfmtDir}); err != nil {
			return err
		}
	}
	if a.RegisteredEmulator() != "" {
		return nil
	}
	return i.AsRoot(ctx, []string{"sed", "-n", "/^:/w" + register, rule})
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
