package instance

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/hostmemory"
)

// Check refuses a machine that cannot run on this host.
func (m *Manager) Check(vm ccloudvm.VM) error {
	return errors.Join(supervisor.CheckDrives(vm.Drives), checkMounts(vm.Mounts), m.checkHost(vm))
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
	if err := m.Layout.Prepare(); err != nil {
		return err
	}
	for _, dir := range []string{m.Layout.State} {
		if free, err := state.FreeMiB(dir); err == nil && free < state.MinFreeMiB {
			return &ccloudvm.Error{Class: ccloudvm.ErrHost, Text: fmt.Sprintf(
				"the disk with %s has only %d MiB free and a machine needs %d: free some space, for example with `ccloudvm delete`", dir, free, state.MinFreeMiB)}
		}
	}
	for _, p := range vm.Ports {
		if p.Host < 1024 && os.Geteuid() != 0 && p.Host < unprivilegedPorts() {
			return &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: fmt.Sprintf("port %d of the host is privileged: use 1024 or higher", p.Host)}
		}
	}
	return nil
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
