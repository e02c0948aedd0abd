package instance

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// access returns what SSH needs to reach an instance's guest.
func (m *Manager) access(r *state.Record) (guest.Access, error) { return m.Layout.Access(r) }

// writeAccess writes an instance's ssh.config and known_hosts.
func (m *Manager) writeAccess(r *state.Record) error {
	access, err := m.access(r)
	if err != nil {
		return err
	}
	if _, err := access.WriteFiles(m.Layout.Dir(r.Name), m.Layout.KeyFile()); err != nil {
		return ccloudvm.HostError("cannot write the SSH configuration", err)
	}
	return nil
}

// Enter connects to the guest of a running instance. It waits as long as a boot may take.
func (m *Manager) Enter(ctx context.Context, name string) (*guest.Client, error) {
	r, run, err := m.loadRunning(name)
	if err != nil {
		return nil, err
	}
	limit := run.Stretch(state.SSHLimit)
	if !run.Woken && run.Accepted.IsZero() { // it may still be waiting for its network
		limit += max(0, state.OnlineTimer-time.Since(run.Started)).Round(time.Second)
	}
	return m.dialReporting(ctx, r, limit, m.Waiting)
}

func (m *Manager) loadRunning(name string) (*state.Record, state.Run, error) {
	r, err := m.Layout.Load(name)
	if err != nil {
		return nil, state.Run{}, err
	}
	if _, running := m.Layout.Process(name); !running {
		text := fmt.Sprintf("%s is not running: start it with `%s`", name, m.StartCommand(name))
		if r.Throwaway.Owned() {
			text = name + " is not running"
		} else if gone := r.Orphaned(); gone != "" {
			text = name + " is not running, and " + gone
		}
		return nil, state.Run{}, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: text}
	}
	run, _ := m.Layout.Run(name)
	return r, run, nil
}

// loginPatience is how long the user waits for a running guest without an explanation.
const loginPatience = 5 * time.Second

// refusalLimit is how long a guest may refuse the user's key, which cloud-init has installed before
// anybody logs in.
const refusalLimit = 10 * time.Second

// dial logs in to a guest that may still be booting. It gives up after limit, or as soon as it is
// clear that the guest will not accept the login.
func (m *Manager) dial(ctx context.Context, r *state.Record, limit time.Duration) (*guest.Client, error) {
	return m.dialReporting(ctx, r, limit, nil)
}

// dialReporting is like dial, but reports the progress of a long wait.
func (m *Manager) dialReporting(ctx context.Context, r *state.Record, limit time.Duration, report Report) (*guest.Client, error) {
	report = report.serialized()
	access, err := m.access(r)
	if err != nil {
		return nil, err
	}
	run, _ := m.Layout.Run(r.Name)
	access.RefusalLimit, access.Booted = refusalLimit, run.Booted()
	limited, cancel := context.WithTimeout(ctx, limit)
	watch, hopeless := watchBoot(m.Layout, r, report), make(chan error)
	go func() {
		err := watch.run(limited)
		cancel()
		hopeless <- err
	}()
	client, err := m.login(limited, r, access, report)
	expired := limited.Err() != nil
	cancel()
	cause := <-hopeless
	remedy := r.Hint(state.ConsoleHint(r.Name))
	if remedy == "" {
		remedy = "; with --keep, the VM stays, and `ccloudvm console` opens a root shell in it"
	}
	switch {
	case err == nil:
		return client, nil
	case ctx.Err() != nil && !timedOut(ctx):
		return nil, context.Cause(ctx)
	case cause != nil:
		return nil, cause
	case watch.diskFull && !errors.Is(err, guest.ErrIdentity):
		return nil, diagnosed{ccloudvm.GuestError(err, "%s", fullBeforeLogin(r))}
	case errors.Is(err, guest.ErrRefused):
		return nil, diagnosed{ccloudvm.GuestError(err, "%s refuses your SSH key for the user %s: check AllowUsers, AllowGroups and DenyUsers "+
			"in its sshd configuration, the user's login shell, and ~%[2]s/.ssh/authorized_keys with the permissions of its directories (the key is in %s.pub)%s",
			r.Name, r.User, filepath.Join(m.Layout.State, state.KeyFile), remedy)}
	case expired && watch.panics.Last != "":
		return nil, diagnosed{ccloudvm.GuestError(err, "%s does not boot: %s%s", r.Name, watch.panics.Last, r.LogsHint())}
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case expired:
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrTimeout, Cause: err, Text: fmt.Sprintf("%s accepted no login within %v: %v%s", r.Name, limit, err, remedy)}
	}
	return nil, ccloudvm.GuestError(err, "cannot log in to %s: %v%s", r.Name, err, remedy)
}
