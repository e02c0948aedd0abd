package instance

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/diskspace"
	"github.com/ciaocloud/ciao/internal/hostmemory"
)

// minFreeMiB is the free disk space that a start needs. With less, QEMU would pause the guest in
// the middle of its set-up.
const minFreeMiB = 1024

// Check refuses a machine that cannot run on this host.
func (m *Manager) Check(vm ccloudvm.VM) error {
	return errors.Join(checkDrives(vm.Drives), checkMounts(vm.Mounts), m.checkHost(vm))
}

// checkHost rejects a machine that this host lacks the programs, memory or disk space for.
func (m *Manager) checkHost(vm ccloudvm.VM) error {
	a := arch.Of(vm.Architecture())
	for _, need := range [][2]string{{a.QEMU, a.QEMUPackage.Apt}, {"qemu-img", "qemu-utils"}} {
		if _, err := exec.LookPath(need[0]); err != nil {
			return &ccloudvm.Error{Class: ccloudvm.ErrHost, Cause: err, Text: fmt.Sprintf(
				"%s is not installed: run `%s`, or install Debian's package %s", need[0], a.Setup(), need[1])}
		}
	}
	if total, available := hostmemory.Machine().MiB(); available > 0 && vm.MemMiB > available {
		return &ccloudvm.Error{Class: ccloudvm.ErrHost, Text: fmt.Sprintf(
			"the machine needs %d MiB of memory and this host has %d MiB free (of %d): use a smaller --mem or vm.mem_mib, or stop other instances", vm.MemMiB, available, total)}
	}
	if err := m.Layout.prepare(); err != nil {
		return hostError("cannot create the state directory", err)
	}
	for _, dir := range []string{m.Layout.State} {
		if free, err := freeMiB(dir); err == nil && free < minFreeMiB {
			return &ccloudvm.Error{Class: ccloudvm.ErrHost, Text: fmt.Sprintf(
				"the disk with %s has only %d MiB free and a machine needs %d: free some space, for example with `ccloudvm delete`", dir, free, minFreeMiB)}
		}
	}
	for _, p := range vm.Ports {
		if p.Host < 1024 && os.Geteuid() != 0 && p.Host < unprivilegedPorts() {
			return &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: fmt.Sprintf("port %d of the host is privileged: use 1024 or higher", p.Host)}
		}
	}
	return nil
}

func freeMiB(dir string) (int, error) {
	space, err := diskspace.Of(dir)
	return int(space.Free >> 20), err
}

// unprivilegedPorts is the first port that anybody may bind (ip-sysctl:
// ip_unprivileged_port_start).
func unprivilegedPorts() int {
	b, err := os.ReadFile("/proc/sys/net/ipv4/ip_unprivileged_port_start")
	if err != nil {
		return 1024
	}
	n, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil {
		return 1024
	}
	return n
}

// FreeMiB is the free disk space where instances are made, or will be.
func (l Layout) FreeMiB() (int, error) {
	if err := l.prepare(); err != nil {
		return 0, err
	}
	return freeMiB(l.State)
}
