package instance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
)

// access returns what SSH needs to reach an instance's guest.
func (m *Manager) access(r *Record) (guest.Access, error) { return m.Layout.access(r) }

func (l Layout) access(r *Record) (guest.Access, error) {
	user, err := guest.EnsureKey(l.KeyFile(), "ccloudvm")
	if err != nil {
		return guest.Access{}, hostError("cannot read the key of your instances", err)
	}
	host, _, _, _, err := ssh.ParseAuthorizedKey([]byte(r.HostKey))
	if err != nil {
		return guest.Access{}, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s has no SSH identity yet: its creation was interrupted (delete it)", r.Name), Cause: err}
	}
	return guest.Access{Name: r.Name, Address: r.sshAddress(), User: r.User, Key: user.Signer, HostKey: host}, nil
}

// writeAccess writes what OpenSSH needs to know of an instance.
func (m *Manager) writeAccess(r *Record) error {
	access, err := m.access(r)
	if err != nil {
		return err
	}
	if _, err := access.WriteFiles(m.Layout.Dir(r.Name), m.Layout.KeyFile()); err != nil {
		return hostError("cannot write the SSH configuration", err)
	}
	return nil
}

// Enter connects to the guest of a running instance. It waits as long as a boot may take.
func (m *Manager) Enter(ctx context.Context, name string) (*guest.Client, error) {
	r, err := m.load(name)
	if err != nil {
		return nil, err
	}
	if _, running := m.process(name); !running {
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s is not running: start it with `ccloudvm start %s`", name, name)}
	}
	run, _ := m.Layout.run(name)
	return m.dial(ctx, r, stretch(run.Accelerator, sshLimit))
}

// refusalLimit is how long a guest that had the key already may refuse it.
const refusalLimit = 10 * time.Second

func (m *Manager) dial(ctx context.Context, r *Record, limit time.Duration) (*guest.Client, error) {
	access, err := m.access(r)
	if err != nil {
		return nil, err
	}
	if r.Complete {
		access.RefusalLimit = refusalLimit
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	client, err := guest.Wait(limited, access)
	switch {
	case err == nil:
		return client, nil
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case errors.Is(err, guest.ErrRefused) && r.Complete:
		return nil, guestError(err, "%s refuses your key, because its ~%s/.ssh/authorized_keys or the settings of its sshd were changed: restore a snapshot, or create it anew", r.Name, r.User)
	case errors.Is(err, guest.ErrIdentity) || errors.Is(err, guest.ErrRefused):
		return nil, guestError(err, "cannot enter %s: %v", r.Name, err)
	case limited.Err() != nil:
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrTimeout, Cause: err, Text: fmt.Sprintf("%s accepted no login within %v: %v", r.Name, limit, err)}
	}
	return nil, guestError(err, "cannot enter %s: %v", r.Name, err)
}
