package instance

import (
	"context"
	"os"
	"regexp"
	"strconv"
	"syscall"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/wait"
)

// socket is the path of one of the instance's sockets.
func (m *Manager) socket(name, which string) string {
	dir, err := qemu.SocketDir(m.Layout.Dir(name))
	if err != nil {
		return ""
	}
	return dir + "/" + which
}

var processInNote = regexp.MustCompile(`\(process ([0-9]+)\)`)

// dismiss kills a supervisor that has outlived its QEMU, because it hangs or is about to start
// another. Its lock file holds its pid, which cannot be reused while the lock is held.
func (m *Manager) dismiss(ctx context.Context, name string) {
	path := m.Layout.file(name, supervisorLockFile)
	if !held(path) {
		return
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return
	}
	found := processInNote.FindSubmatch(b)
	if found == nil {
		return
	}
	pid, err := strconv.Atoi(string(found[1]))
	if err != nil || !held(path) {
		return
	}
	syscall.Kill(pid, syscall.SIGKILL)
	for held(path) && wait.Sleep(ctx, pollEvery/5) == nil {
	}
	// It may have started a QEMU just before its end.
	m.halt(ctx, name, qemu.Limits{Quit: quitLimit})
}
