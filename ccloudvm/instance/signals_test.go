package instance

import (
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// The signals arrive while the firmware runs, so the guest misses the first press of its button.
func TestSignalsShutTheGuestDown(t *testing.T) {
	logout := []syscall.Signal{syscall.SIGTERM, syscall.SIGHUP, syscall.SIGTERM}
	m, sector := testManager(t), filepath.Join(t.TempDir(), "sector")
	emptyGuest(t, m, "vm")
	_, err := m.Quit(t.Context(), "vm")
	require.NoError(t, err)
	vmtest.PowerButtonSector(t, sector)
	require.NoError(t, exec.Command("qemu-img", "convert", "-n", "-f", "raw", "-O", "qcow2", sector, m.Layout.File("vm", state.DiskFile)).Run())
	for name, c := range map[string]struct{ qemu, supervisor []syscall.Signal }{
		"both":       {logout, logout},
		"QEMU":       {qemu: []syscall.Signal{syscall.SIGTERM}},
		"supervisor": {supervisor: []syscall.Signal{syscall.SIGHUP}},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := m.launch(t.Context(), "vm")
			require.NoError(t, err)
			qemuPID, supervisorPID := running(t, m, "vm")
			for pid, signals := range map[int][]syscall.Signal{qemuPID: c.qemu, supervisorPID: c.supervisor} {
				for _, signal := range signals {
					require.NoError(t, syscall.Kill(pid, signal))
				}
			}
			eventually(t, "the supervisor exits", func() bool { return m.Layout.SupervisorPID("vm") == 0 })
			if i, err := m.Get(t.Context(), "vm"); err != nil || i.State != ccloudvm.StateStopped || !strings.Contains(i.Reason, "shut down cleanly") {
				t.Errorf("it is %s (%s), %v", i.State, i.Reason, err)
			}
		})
	}
}
