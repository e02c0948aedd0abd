package instance

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestStop(t *testing.T) {
	m, said := testManager(t), ""
	m.Waiting = func(e Event) { said += e.Text }
	qemuPID, _ := emptyGuest(t, m, "vm") // it ignores the power button

	interrupted, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := m.Stop(interrupted, "vm", time.Hour); !errors.Is(err, context.DeadlineExceeded) || gone(qemuPID) {
		t.Fatalf("an interrupted stop: %v; QEMU has exited: %t", err, gone(qemuPID))
	}
	if how, err := m.Stop(t.Context(), "vm", 100*time.Millisecond); err != nil || how != qemu.Quit || !strings.Contains(said, "its power is cut") {
		t.Errorf("a stop that times out: %s, %v; it said %q", how, err, said)
	}

	// The firmware is still running, so this guest misses the first press.
	sector := filepath.Join(t.TempDir(), "sector")
	vmtest.PowerButtonSector(t, sector)
	require.NoError(t, exec.Command("qemu-img", "convert", "-n", "-f", "raw", "-O", "qcow2", sector, m.Layout.File("vm", state.DiskFile)).Run())
	_, err := m.launch(t.Context(), "vm")
	require.NoError(t, err)
	if how, err := m.Stop(t.Context(), "vm", 2*time.Minute); err != nil || how != qemu.PowerOff {
		t.Errorf("a stop during a boot: %s, %v", how, err)
	}
}

func TestStopDoesNotWaitForAPausedGuest(t *testing.T) {
	fake := &vmtest.FakeQEMU{State: string(qemu.IOError), Deaf: true}
	monitor, err := qemu.Dial(t.Context(), fake.Listen(t))
	require.NoError(t, err)
	defer monitor.Close()
	if testManager(t).awaitPowerOff(t.Context(), monitor, "vm", time.Hour) {
		t.Error("the guest counts as shut down")
	}
}

func TestStopDoesNotWaitForAHaltedGuest(t *testing.T) {
	m := testManager(t)
	emptyGuest(t, m, "vm")
	require.NoError(t, os.WriteFile(m.Layout.ConsoleLog("vm"), []byte("[   20.5] reboot: System halted\r\n"), 0o600))
	if how, err := m.Stop(t.Context(), "vm", time.Minute); err != nil || how != qemu.PowerOff {
		t.Errorf("%s, %v", how, err)
	}
}
