package instance

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestd"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// writeAccess writes an instance's ssh.config and known_hosts.
func (m *Manager) writeAccess(r *state.Record) error {
	access, err := m.Layout.Access(r)
	if err != nil {
		return err
	}
	if _, err = access.WriteFiles(m.Layout.Dir(r.Name), m.Layout.KeyFile()); err == nil {
		err = m.writeEditorConfig(r.Name)
	}
	if err != nil {
		return ccloudvm.HostError("cannot write the SSH configuration", err)
	}
	return nil
}

// Enter connects to the guest of a running instance. It waits as long as a boot may take.
func (m *Manager) Enter(ctx context.Context, name string) (*guestos.Guest, error) {
	r, limit, err := m.enterable(ctx, name)
	if err != nil {
		return nil, err
	}
	return m.reach(ctx, r, limit, m.Waiting)
}

// enterable returns the record of a running instance, and how long a login may take.
func (m *Manager) enterable(ctx context.Context, name string) (*state.Record, time.Duration, error) {
	r, run, err := m.loadRunning(name)
	if err != nil {
		return nil, 0, err
	}
	// An interrupted fork may still have the identity of its original, and delete would not protect
	// work in it.
	if m.abandoned(r) {
		return nil, 0, checkComplete(r)
	}
	m.replaceSupervisor(ctx, r)
	if err := m.awaitCheckpoint(ctx, r); err != nil {
		return nil, 0, err
	}
	limit := run.Stretch(state.SSHLimit)
	if !run.Woken && run.Accepted.IsZero() { // it may still be waiting for its network
		limit += max(0, state.OnlineTimer-time.Since(run.Started)).Round(time.Second)
	}
	return r, limit, nil
}

// EnterSSH is like [Manager.Enter], but only logs in.
func (m *Manager) EnterSSH(ctx context.Context, name string) (*guest.Client, error) {
	r, limit, err := m.enterable(ctx, name)
	if err != nil {
		return nil, err
	}
	return m.awaitLogin(ctx, r, limit, m.Waiting)
}

// abandoned reports whether the command that was creating an instance has ended too early.
func (m *Manager) abandoned(r *state.Record) bool {
	return r.Interrupted() && !state.Held(m.Layout.Dir(r.Name)+state.LockSuffix)
}

func (m *Manager) loadRunning(name string) (*state.Record, state.Run, error) {
	r, err := m.Layout.Load(name)
	if err != nil {
		return nil, state.Run{}, err
	}
	if _, running := m.Layout.Process(name); !running {
		if m.abandoned(r) {
			return nil, state.Run{}, checkComplete(r)
		}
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

// guestOf returns a guest without connecting to it. A login waits for up to limit.
func (m *Manager) guestOf(r *state.Record, limit time.Duration, report Report) *guestos.Guest {
	return &guestos.Guest{
		Login: func(ctx context.Context) (*guest.Client, error) { return m.awaitLogin(ctx, r, limit, report) },
		Resident: func(ctx context.Context) (*guestd.Session, error) {
			ctx, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			return guestos.DialRelay(ctx, m.Layout.Socket(r.Name, state.RelaySocket), true)
		},
	}
}

// reach connects to a guest through guestd if that answers promptly, and otherwise logs in.
func (m *Manager) reach(ctx context.Context, r *state.Record, limit time.Duration, report Report) (*guestos.Guest, error) {
	run, _ := m.Layout.Run(r.Name)
	prompt, cancel := context.WithTimeout(ctx, min(run.Stretch(time.Second), loginPatience))
	defer cancel()
	session, err := guestos.DialRelay(prompt, m.Layout.Socket(r.Name, state.RelaySocket), false)
	if err != nil {
		return m.dial(ctx, r, limit, report)
	}
	g := m.guestOf(r, limit, report)
	g.Use(session)
	return g, nil
}

// dial returns a guest once it has accepted a login.
func (m *Manager) dial(ctx context.Context, r *state.Record, limit time.Duration, report Report) (*guestos.Guest, error) {
	g := m.guestOf(r, limit, report)
	if _, err := g.SSH(ctx); err != nil {
		return nil, err
	}
	return g, nil
}

// awaitLogin logs in to a guest that may still be booting, and reports the progress of a long wait.
// It gives up after limit, or as soon as it is clear that the guest will not accept the login.
func (m *Manager) awaitLogin(ctx context.Context, r *state.Record, limit time.Duration, report Report) (*guest.Client, error) {
	report = report.serialized()
	ctx, stop := m.UntilPaused(ctx, r.Name)
	defer stop()
	access, err := m.Layout.Access(r)
	if err != nil {
		return nil, err
	}
	run, _ := m.Layout.Run(r.Name)
	m.restoreNetwork(ctx, r.Name, run)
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
