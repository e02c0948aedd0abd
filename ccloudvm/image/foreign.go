package image

import (
	"context"
	"fmt"
	"math"
	"os/exec"
	"strings"
	"syscall"

	"github.com/ciaocloud/ciao/internal/arch"
)

// Building for another architecture runs its programs, through qemu-user and binfmt_misc.

// storedArch is an architecture as images and digests record it: amd64 is left out.
func storedArch(a arch.Arch) string {
	if a.Name == arch.AMD64 {
		return ""
	}
	return a.Name
}

// emulatorRule returns the binfmt.d(5) file that a build must register for itself, or "" if this
// machine already runs the architecture's programs in a chroot.
func emulatorRule(ctx context.Context, a arch.Arch, mode string) (string, error) {
	if a.Native() {
		return "", nil
	}
	// With the flag F, the kernel does not look for the emulator inside the chroot.
	entry := a.RegisteredEmulator()
	_, flags, _ := strings.Cut(entry, "\nflags:")
	if strings.HasPrefix(entry, "enabled") && strings.Contains(flags, "F") {
		return "", nil
	}
	rule, found := a.FindEmulator()
	if !found {
		return "", fmt.Errorf("%w: qemu-user-static, which is needed to build %s images on this machine (run `%s`)", ErrTools, a.Name, a.Setup())
	}
	trial := exec.CommandContext(ctx, "true")
	trial.SysProcAttr = &syscall.SysProcAttr{}
	emulate(trial, rule)
	if mode != "root" || trial.Run() != nil {
		remedy := a.Setup()
		if entry != "" { // setup does not replace an entry
			remedy = "sudo systemctl restart systemd-binfmt"
		}
		return "", fmt.Errorf("building %s images needs qemu-user-static to be registered with the kernel: run `%s`", a.Name, remedy)
	}
	return rule, nil
}

// emulate makes root's command run in a user namespace with the same IDs and its own binfmt_misc,
// so that the machine stays unchanged. That needs Linux 6.7.
func emulate(cmd *exec.Cmd, rule string) {
	const script = `mount -t binfmt_misc binfmt_misc ` + arch.BinfmtDir + `; grep -m1 '^:' "$0" >` + arch.BinfmtDir + `/register; exec "$@"`
	cmd.Args = append([]string{"sh", "-ec", script, rule, cmd.Path}, cmd.Args[1:]...)
	cmd.Path = "/bin/sh"
	same, attr := []syscall.SysProcIDMap{{Size: math.MaxInt32}}, cmd.SysProcAttr
	attr.Cloneflags |= syscall.CLONE_NEWUSER
	attr.Unshareflags |= syscall.CLONE_NEWNS
	attr.UidMappings, attr.GidMappings, attr.GidMappingsEnableSetgroups = same, same, true
}
