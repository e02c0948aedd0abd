package instance

import (
	"context"
	"syscall"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

// dismiss kills a supervisor that has outlived its QEMU, because it hangs or is about to start
// another.
func (m *Manager) dismiss(ctx context.Context, name string) {
	path, pid := m.Layout.File(name, state.SupervisorLockFile), m.Layout.SupervisorPID(name)
	if pid == 0 {
		return
	}
	syscall.Kill(pid, syscall.SIGKILL)
	for state.Held(path) && wait.Sleep(ctx, state.PollEvery/5) == nil {
	}
	// It may have started a QEMU just before its end.
	m.halt(ctx, name, qemu.Limits{Quit: state.QuitLimit})
}
