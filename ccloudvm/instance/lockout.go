package instance

import (
	"context"
	"errors"
	"net"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// login is [guest.Wait], but restores the user's key in a guest that has lost it.
func (m *Manager) login(ctx context.Context, r *state.Record, access guest.Access, report Report) (*guest.Client, error) {
	if !r.Complete {
		return guest.Wait(ctx, access)
	}
	once := access
	once.RefusalLimit = guestos.FirstRefusal
	client, refusal := guest.Wait(ctx, once)
	if !errors.Is(refusal, guest.ErrRefused) {
		return client, refusal
	}
	failure := m.restoreKey(ctx, access)
	if failure != nil {
		m.Log.Debug("cannot restore the SSH key", "err", failure)
	}
	client, err := guest.Wait(ctx, access)
	if errors.Is(err, guest.ErrUnreachable) {
		return nil, refusal
	}
	if err == nil && failure == nil {
		report.say(Message, "%s refused your SSH key, so it was added to /etc/ssh/ccloudvm_keys in the guest", r.Name)
	}
	return client, err
}

// restoreKey runs key.sh on the console.
func (m *Manager) restoreKey(ctx context.Context, access guest.Access) error {
	run, _ := m.Layout.Run(access.Name)
	ctx, cancel := context.WithTimeout(ctx, run.Stretch(state.SSHLimit))
	defer cancel()
	// The caller may be using the command monitor.
	return m.console(ctx, access.Name, state.StatusSocket, nil, func(shell net.Conn) error {
		return guestos.RestoreKey(ctx, shell, access)
	})
}
