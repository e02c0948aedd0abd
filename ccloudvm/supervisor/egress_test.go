package supervisor

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestSandboxMachine(t *testing.T) {
	for name, c := range map[string]struct {
		kernel  string
		userNet bool
		has     []string
		lacks   []string
	}{
		"a new one":                 {"", false, []string{"dgram,id=net0", "host_mtu=", "elevateprivileges=deny,spawn=deny"}, []string{"user,", "wait-online"}},
		"an old one":                {"", true, []string{"restrict=on", "guestfwd=", "wait-online"}, []string{"dgram", "host_mtu"}},
		"an old one, a built image": {"/vmlinuz", true, []string{"restrict=on"}, []string{"wait-online"}},
	} {
		r := &state.Record{Name: "vm", Spec: ccloudvm.Spec{VM: ccloudvm.VM{Arch: arch.AMD64, CPUs: 1, MemMiB: 16, Egress: ccloudvm.Egress{ccloudvm.EgressNone}}}}
		r.Image.Kernel = c.kernel
		s := &supervisor{record: r, layout: state.Layout{State: t.TempDir()}, sockets: "/run", userNet: c.userNet}
		require.NoError(t, os.MkdirAll(s.layout.Dir("vm"), 0o700))
		m, err := Machine(r, s.layout, qemu.Accelerator{}, s.sockets)
		require.NoError(t, err)
		require.NoError(t, s.confine(&m, nil))
		s.closeNetstack()
		arguments, err := m.Args()
		require.NoError(t, err)
		line := strings.Join(arguments, " ")
		for _, word := range append(c.has, c.lacks...) {
			if has := strings.Contains(line, word); has != slices.Contains(c.has, word) {
				t.Errorf("%s: that the arguments have %q is %t", name, word, has)
			}
		}
	}
}

// oldQEMU pretends to be QEMU 6.2. %s is the real one.
const oldQEMU = `#!/bin/sh
case "$*" in
-version) echo QEMU emulator version 6.2.0 ;;
*dgram*) exit 1 ;;
*) exec %s "$@" ;;
esac`

func TestSandboxWithAnOldQEMU(t *testing.T) {
	require.QEMU(t)
	s, dir := bareSupervisor(t), t.TempDir()
	program := s.record.Arch().QEMU
	installed, err := exec.LookPath(program)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, program), fmt.Appendf(nil, oldQEMU, installed), 0o700))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	require.NoError(t, exec.Command("qemu-img", "create", "-f", "qcow2", s.layout.File("vm", state.DiskFile), "1M").Run())
	require.NoError(t, os.WriteFile(s.layout.File("vm", state.SeedFile), make([]byte, 2048), 0o600))
	s.record.Accelerator, s.record.Spec.VM.Egress = "tcg", ccloudvm.Egress{ccloudvm.EgressNone}
	p, err := s.start(t.Context())
	require.NoError(t, err)
	require.NoError(t, errors.Join(p.Kill(), p.Wait(t.Context()), s.forRelay.Close(), s.forSecrets.Close()))
	if command, _ := os.ReadFile(s.layout.File("vm", "qemu.command")); s.run.Netstack || !strings.Contains(string(command), "restrict=on") {
		t.Errorf("it is noted as %+v, and runs as %s", s.run, command)
	}
}
