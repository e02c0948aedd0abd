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
	if m.killSupervisor(ctx, name) { // it may have started a QEMU just before its end
		m.halt(ctx, name, qemu.Limits{Quit: state.QuitLimit})
	}
}

// killSupervisor reports whether the instance had a supervisor, and returns when that has exited.
func (m *Manager) killSupervisor(ctx context.Context, name string) bool {
	pid := m.Layout.SupervisorPID(name)
	if pid == 0 {
		return false
	}
	syscall.Kill(pid, syscall.SIGKILL)
	for state.Held(m.Layout.File(name, state.SupervisorLockFile)) && wait.Sleep(ctx, state.PollEvery/5) == nil {
	}
	return true
}
