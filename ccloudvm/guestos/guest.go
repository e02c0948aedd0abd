package guestos

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestd"
)

// A Runner runs commands in a guest. [*Guest] and [*guest.Client] are Runners.
type Runner interface {
	Run(context.Context, guest.Command) error
}

// A Guest is a running guest. It has up to two connections, to sshd and to guestd, and opens each
// when it is first needed. It may be used concurrently.
type Guest struct {
	// Login logs in over SSH.
	Login func(context.Context) (*guest.Client, error)
	// Resident connects to the guestd that serves [Port]. If that fails or Resident is nil, a
	// private guestd runs over SSH.
	Resident func(context.Context) (*guestd.Session, error)
	// Lingers, if set, is called when [Guest.Run] waits only for the background processes of a
	// command.
	Lingers func()

	ssh    lazy[*guest.Client]
	guestd lazy[*guestd.Session]
	agent  bool // ForwardAgent was called
}

// Close closes the connections, which ends all calls.
func (g *Guest) Close() {
	g.guestd.close()
	g.ssh.close()
}

// SSH returns the SSH connection, which the caller must not close.
func (g *Guest) SSH(ctx context.Context) (*guest.Client, error) { return g.ssh.get(ctx, g.Login) }

// A LoginError is a failure of [Guest.Login] that a Resident function has met. A second login
// would fail in the same way.
type LoginError struct{ error }

// Unwrap returns the failure.
func (e LoginError) Unwrap() error { return e.error }

// NoLogin marks an error as a [LoginError].
func NoLogin(err error) error { return LoginError{err} }

// Guestd returns the session with guestd, which the caller must not close.
func (g *Guest) Guestd(ctx context.Context) (*guestd.Session, error) {
	return g.guestd.get(ctx, func(ctx context.Context) (*guestd.Session, error) {
		if g.Resident != nil {
			s, err := g.Resident(ctx)
			if err == nil || ctx.Err() != nil || errors.Is(err, ErrNoPython) || errors.As(err, new(LoginError)) {
				return s, err
			}
		}
		client, err := g.SSH(ctx)
		if err != nil {
			return nil, NoLogin(err)
		}
		return Private(ctx, client)
	})
}

// Use gives g a session with guestd that is open already.
func (g *Guest) Use(s *guestd.Session) { _ = g.guestd.set(s) } // a closed Guest closes it

// Connected returns the session with guestd, if there is one.
func (g *Guest) Connected() (*guestd.Session, bool) { return g.guestd.current() }

// DialTCP connects to an address from inside the guest. ctx bounds only the dialling.
func (g *Guest) DialTCP(ctx context.Context, address netip.AddrPort) (guest.Stream, error) {
	client, err := g.SSH(ctx)
	if err != nil {
		return nil, err
	}
	return client.DialTCP(ctx, address)
}

// DialUnix connects to a Unix socket in the guest, as the user. ctx bounds only the dialling.
func (g *Guest) DialUnix(ctx context.Context, path string) (guest.Stream, error) {
	client, err := g.SSH(ctx)
	if err != nil {
		return nil, err
	}
	return client.DialUnix(ctx, path)
}

// object holds the arguments of an operation.
type object = map[string]any

// call runs an operation that has no streams.
func (g *Guest) call(ctx context.Context, operation string, arguments, result any) error {
	ctx, cancel := withDefaultLimit(ctx, operation)
	defer cancel()
	return g.do(ctx, guestd.Call{Operation: operation, Arguments: arguments, Result: result})
}

func (g *Guest) do(ctx context.Context, c guestd.Call) error {
	s, err := g.Guestd(ctx)
	if err != nil {
		return err
	}
	return s.Do(ctx, c)
}

// DefaultLimit is the deadline of a script or an operation whose caller sets none.
const DefaultLimit = 10 * time.Minute

func withDefaultLimit(ctx context.Context, name string) (context.Context, context.CancelFunc) {
	if _, limited := ctx.Deadline(); limited {
		return context.WithCancel(ctx)
	}
	return context.WithTimeoutCause(ctx, DefaultLimit, ccloudvm.TimeoutError("%s did not finish in the guest within %v", name, DefaultLimit))
}
