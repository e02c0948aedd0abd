package instance

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestLifecycle takes an instance that is declared complete through its life, with a QEMU that
// hangs and a supervisor that dies.
func TestLifecycle(t *testing.T) {
	m := testManager(t)
	qemuPID, supervisorPID := emptyGuest(t, m, "vm")
	expect := func(want ccloudvm.State, reason string) {
		t.Helper()
		i, err := m.Get(t.Context(), "vm")
		if err != nil || i.State != want || !strings.Contains(i.Reason, reason) {
			t.Fatalf("the instance is %s (%s), %v; want %s (%s)", i.State, i.Reason, err, want, reason)
		}
	}
	expect(ccloudvm.StateRunning, "")
	if _, err := m.Start(t.Context(), "vm", state.Overrides{}, nil); !errors.Is(err, ccloudvm.ErrState) {
		t.Errorf("start of a running instance = %v", err)
	}
	if _, err := m.Reserve(t.Context(), &state.Record{Name: "vm"}); !errors.Is(err, ccloudvm.ErrExists) {
		t.Errorf("create with a taken name = %v", err)
	}

	syscall.Kill(supervisorPID, syscall.SIGKILL)
	eventually(t, "the supervisor is gone", func() bool { return !state.Held(m.Layout.File("vm", state.SupervisorLockFile)) })
	expect(ccloudvm.StateRunning, "ccloudvm start")
	if _, err := m.Start(t.Context(), "vm", state.Overrides{}, nil); err != nil {
		t.Fatalf("start for a new supervisor: %v", err)
	}
	eventually(t, "a new supervisor knows the run", func() bool {
		i, err := m.Get(t.Context(), "vm")
		return err == nil && i.State == ccloudvm.StateRunning && i.Reason == ""
	})

	vouched := func() bool { return state.Held(m.Layout.File("vm", state.RunsLockFile)) }
	eventually(t, "the supervisor vouches for the guest", vouched)
	monitor, err := qemu.Dial(t.Context(), m.Layout.Socket("vm", state.CommandSocket))
	require.NoError(t, err)
	require.NoError(t, monitor.Pause(t.Context()))
	eventually(t, "it does not for a paused one", func() bool { return !vouched() })
	require.NoError(t, errors.Join(monitor.Continue(t.Context()), monitor.Close()))
	eventually(t, "it does again", vouched)

	frozen := m.Layout.SupervisorPID("vm")
	if frozen == 0 {
		t.Fatal("there is no supervisor")
	}
	syscall.Kill(frozen, syscall.SIGSTOP)
	eventually(t, "the status shows the stopped supervisor", func() bool {
		i, _ := m.Get(t.Context(), "vm")
		return strings.Contains(i.Reason, "kill -CONT")
	})
	syscall.Kill(frozen, syscall.SIGCONT)

	syscall.Kill(qemuPID, syscall.SIGSTOP)
	eventually(t, "the list shows that it hangs", func() bool {
		list, err := m.List(t.Context())
		return err == nil && list[0].State == ccloudvm.StateUnresponsive
	})
	expect(ccloudvm.StateUnresponsive, "ccloudvm quit")
	how, err := m.Quit(t.Context(), "vm")
	if err != nil || how != qemu.Kill {
		t.Errorf("quit of a QEMU that hangs: %s, %v", how, err)
	}
	eventually(t, "the end is noted", func() bool {
		i, err := m.Get(t.Context(), "vm")
		return err == nil && i.State == ccloudvm.StateStopped
	})
	if how, err := m.Stop(t.Context(), "vm", time.Second); err != nil || how != qemu.WasOff {
		t.Errorf("stop of a stopped instance: %s, %v", how, err)
	}
	if _, err := m.Start(t.Context(), "vm", state.Overrides{DiskGiB: 5}, nil); !errors.Is(err, ccloudvm.ErrInvalid) {
		t.Errorf("start with another disk size = %v", err)
	}
	require.NoError(t, m.Delete(t.Context(), "vm"))
	if err := m.Delete(t.Context(), "vm"); !errors.Is(err, ccloudvm.ErrNotFound) {
		t.Errorf("second delete = %v", err)
	}
	nothingLeft(t, m, "vm", qemuPID)
}

func TestResolve(t *testing.T) {
	m := newManager(t.TempDir())
	resolve := func(name string) (string, error) { return m.Resolve(name) }
	if _, err := resolve(""); !errors.Is(err, ccloudvm.ErrNotFound) {
		t.Errorf("none: %v", err)
	}
	for _, name := range []string{"ciao", "debian-12"} {
		require.NoError(t, os.MkdirAll(m.Layout.Dir(name), 0o700))
		if name == "ciao" {
			if got, err := resolve(""); got != "ciao" || err != nil {
				t.Errorf("the only one: %q, %v", got, err)
			}
		}
	}
	for name, want := range map[string]string{"": "specify an instance: ciao, debian-12", "caio": "did you mean ciao?", "..": "is not a valid instance name"} {
		if _, err := resolve(name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("resolve(%q) = %v; want %q", name, err, want)
		}
	}
}

// TestDiskOfTheHostFillsUp: a guest waits for room, and goes on when there is some.
func TestDiskOfTheHostFillsUp(t *testing.T) {
	require.Slow(t)
	require.Root(t)
	m := testManager(t)
	dir := m.Layout.State
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=8m"); err != nil {
		t.Skip("no file system can be mounted here: " + err.Error())
	}
	t.Cleanup(func() {
		if err := m.Delete(context.Background(), "vm"); err != nil {
			t.Error(err)
		}
		syscall.Unmount(dir, syscall.MNT_DETACH)
	})
	key, err := guest.GenerateKey("vm")
	require.NoError(t, err)
	r := &state.Record{Name: "vm", UUID: uuid.NewString(), HostKey: key.PublicLine, Complete: true, Accelerator: "tcg", Created: time.Now(),
		Spec: ccloudvm.Spec{VM: ccloudvm.VM{MemMiB: 128, CPUs: 1, DiskGiB: 1}}}
	sector, disk := filepath.Join(t.TempDir(), "sector"), m.Layout.File("vm", state.DiskFile)
	vmtest.BootSector(t, sector, "", vmtest.Fills)
	require.NoError(t, errors.Join(os.MkdirAll(m.Layout.Dir("vm"), 0o700), m.Layout.Save(r)))
	if out, err := exec.CommandContext(t.Context(), "qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", sector, disk, "32M").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	require.NoError(t, state.WriteFile(m.Layout.File("vm", state.SeedFile), make([]byte, 2048)))
	if _, err := m.launch(t.Context(), "vm"); err != nil {
		t.Fatal(err)
	}
	is := func(state ccloudvm.State, reason string) func() bool {
		return func() bool {
			i, err := m.Get(t.Context(), "vm")
			return err == nil && i.State == state && strings.Contains(i.Reason, reason)
		}
	}
	eventually(t, "the guest waits for room", is(ccloudvm.StateUnresponsive, "free some space"))
	if _, err := m.Enter(t.Context(), "vm"); !errors.Is(err, ccloudvm.ErrHost) || !strings.Contains(err.Error(), "disk is full") {
		t.Errorf("a command for the paused guest: %v", err)
	}
	require.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", syscall.MS_REMOUNT, "size=100m"))
	if _, err := m.Start(t.Context(), "vm", state.Overrides{}, nil); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the guest has come to its end", is(ccloudvm.StateStopped, "shut down"))
}
