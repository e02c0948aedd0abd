package supervisor

//test:race release
//test:tier push

import (
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// bareSupervisor supervises a machine that boots an empty disk by firmware.
func bareSupervisor(t *testing.T) *supervisor {
	r := &state.Record{Name: "vm", Complete: true}
	r.Spec.VM.CPUs, r.Spec.VM.MemMiB = 1, 32
	s := &supervisor{layout: state.Layout{State: t.TempDir()}, record: r, log: slog.New(slog.DiscardHandler), sockets: t.TempDir()}
	require.NoError(t, os.MkdirAll(s.layout.Dir("vm"), 0o700))
	return s
}

func TestSupervisorEndsAGuestWithAnInternalError(t *testing.T) {
	s, fake := bareSupervisor(t), &vmtest.FakeQEMU{State: string(qemu.InternalError)}
	monitor, err := qemu.Dial(t.Context(), fake.Listen(t))
	require.NoError(t, err)
	defer monitor.Close()
	if how := s.monitor(t.Context(), monitor); how != state.InternalError {
		t.Errorf("it ended with %q", how)
	}
	fake.Await(t, "quit")
}

// A guest that an earlier release suspended has no VGA device, balloon or port for guestd, and must
// not get them on resuming. The port of a console session is not saved.
func TestResumeKeepsTheDevicesOfTheSuspension(t *testing.T) {
	require.QEMU(t)
	ctx, s := t.Context(), bareSupervisor(t)
	require.NoError(t, exec.Command("qemu-img", "create", "-f", "qcow2", s.layout.File("vm", state.DiskFile), "1M").Run())
	require.NoError(t, os.WriteFile(s.layout.File("vm", state.SeedFile), make([]byte, 2048), 0o600))
	for _, vga := range []bool{false, true} {
		m, err := Machine(s.record, s.layout, qemu.Accelerator{}, s.sockets)
		require.NoError(t, err)
		if m.NoVGA, m.FreePages = !vga, vga; !vga {
			m.Channels = m.Channels[:1]
		}
		first, err := qemu.Start(ctx, qemu.Launch{Machine: m, Dir: s.layout.Dir("vm")})
		require.NoError(t, err)
		defer first.Kill()
		monitor, err := qemu.Dial(ctx, filepath.Join(s.sockets, state.CommandSocket))
		require.NoError(t, err)
		defer monitor.Close()
		session, err := monitor.AddChannel(ctx, "session")
		require.NoError(t, err)
		defer session.Close()
		require.NoError(t, monitor.RemoveChannels(ctx, true))
		memory, err := os.Create(s.layout.File("vm", state.MemoryFile))
		require.NoError(t, err)
		defer memory.Close()
		require.NoError(t, monitor.Save(ctx, memory))
		require.NoError(t, first.Kill())
		require.NoError(t, first.Wait(ctx))

		second, err := s.resume(ctx, state.Suspension{VM: s.record.Spec.VM, VGA: vga, FreePages: vga, Guestd: vga})
		require.NoError(t, err)
		require.NoError(t, second.Kill())
		require.NoError(t, second.Wait(ctx))
		command, err := os.ReadFile(s.layout.File("vm", "qemu.command"))
		if strings.Contains(string(command), "free-page-reporting") != vga || s.run.FreePages != vga {
			t.Errorf("suspended with a balloon %t, it is noted as %t and runs as %s", vga, s.run.FreePages, command)
		}
		if err != nil || strings.Contains(string(command), "-device VGA") != vga || s.run.VGA != vga {
			t.Errorf("suspended with VGA %t, it is noted as %t and runs as %s (%v)", vga, s.run.VGA, command, err)
		}
	}
}
