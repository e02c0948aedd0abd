package instance

import (
	"cmp"
	"context"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

// pausedForSpace returns an error if QEMU has paused a guest because the host's disk is full. The
// supervisor cannot note that on a full disk, but it stops vouching for the guest.
func (m *Manager) pausedForSpace(ctx context.Context, name string) error {
	if state.Held(m.Layout.File(name, state.RunsLockFile)) {
		return nil
	}
	if _, running := m.Layout.Process(name); !running {
		return nil
	}
	if status, _ := m.askStatus(ctx, name, state.StatusSocket); status != qemu.IOError {
		return nil
	}
	r, err := m.Layout.Load(name)
	if err != nil {
		return err
	}
	run, _ := m.Layout.Run(name)
	note := cmp.Or(run.Warning, state.HostDiskFull)
	if note == state.HostDiskFull && r.Hint("start it") == "" { // the VM is about to be deleted
		note = "the host's disk is full: free some space for " + m.Layout.State + ", or set XDG_DATA_HOME to a directory on another disk"
	}
	return &ccloudvm.Error{Class: ccloudvm.ErrHost, Text: r.WithRemedy(note)}
}

// UntilPaused returns a context that ends, with the reason as its cause, when an instance's guest
// is paused because its disk cannot be written.
func (m *Manager) UntilPaused(ctx context.Context, name string) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for wait.Sleep(ctx, 5*state.PollEvery) == nil {
			if err := m.pausedForSpace(ctx, name); err != nil {
				cancel(err)
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}
