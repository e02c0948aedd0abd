package supervisor

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestd"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

// guestdChannel is QEMU's ID of the port that guestd serves.
const guestdChannel = "guestd"

// connectLimit bounds one round of attempts to log in, and the start of guestd.
const connectLimit = 2 * time.Minute

// newGuest returns the connections to the guest, for one boot.
func (s *supervisor) newGuest() *guestos.Guest {
	g := &guestos.Guest{}
	g.Login = func(ctx context.Context) (*guest.Client, error) {
		ctx, cancel := context.WithTimeout(ctx, connectLimit)
		defer cancel()
		r, err := s.layout.Load(s.record.Name) // s.live may lag behind an edit of the SSH port
		if err != nil {
			return nil, err
		}
		access, err := s.layout.Access(r)
		if err != nil {
			return nil, err
		}
		access.RefusalLimit, access.Booted = guestos.FirstRefusal, s.notes().Booted()
		return guest.Wait(ctx, access)
	}
	g.Resident = func(ctx context.Context) (*guestd.Session, error) { return s.resident(ctx, g) }
	return g
}

// resident connects to the guestd that serves the port. It starts one if there is none, or none
// that answers with this version.
func (s *supervisor) resident(ctx context.Context, g *guestos.Guest) (*guestd.Session, error) {
	if !s.notes().Guestd || s.qmp == nil {
		return nil, errors.New("the machine has no port for guestd")
	}
	// QEMU restores the state of a port a moment after the guest has resumed.
	open := s.portOpen(ctx)
	for !open && time.Since(s.notes().Started) < time.Second && wait.Sleep(ctx, 5*time.Millisecond) == nil {
		open = s.portOpen(ctx)
	}
	if open {
		session, err := s.greet(ctx)
		if err == nil || ctx.Err() != nil {
			return session, err
		}
		s.log.Info("replacing guestd", "err", err)
	}
	client, err := g.Login(ctx) // not g's own connection, which would stay open in a RAM snapshot
	if err != nil {
		return nil, guestos.NoLogin(err)
	}
	defer client.Close()
	limited, cancel := context.WithTimeout(ctx, connectLimit)
	defer cancel()
	if err := guestos.Launch(limited, client); err != nil {
		s.log.Info("cannot start guestd as root", "err", err)
		return nil, err
	}
	return s.greet(ctx)
}

func (s *supervisor) portOpen(ctx context.Context) bool {
	open, err := s.qmp.ChannelOpen(ctx, guestdChannel)
	return open || err != nil // if QEMU is busy, pings decide
}

// greet begins a session on the port. It ends when the guest closes the port, which QEMU reports
// only on its monitor.
func (s *supervisor) greet(ctx context.Context) (*guestd.Session, error) {
	ctx, cancel := context.WithTimeout(ctx, state.SSHLimit+s.notes().Stretch(2*time.Second))
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "unix", filepath.Join(s.sockets, state.GuestdSocket))
	if err != nil {
		return nil, err
	}
	watching, stop := context.WithCancel(context.Background())
	go func() {
		defer conn.Close()
		for {
			select {
			case <-watching.Done():
				return
			case <-s.portChanged:
				if !s.portOpen(watching) {
					return
				}
			}
		}
	}()
	session, err := guestos.Connect(ctx, conn, false)
	if err != nil {
		stop()
		return nil, err
	}
	s.onPort.Store(session)
	go func() {
		defer stop()
		_ = session.Wait() // its users report the cause
	}()
	return session, nil
}

// relay lets a command share the session with guestd.
func (s *supervisor) relay(ctx context.Context, client net.Conn) error {
	return guestd.Relay(ctx, client, func(ctx context.Context, wait bool) (session *guestd.Session, err error) {
		g := s.guest.Load()
		session, connected := g.Connected()
		if !connected && wait {
			session, err = g.Guestd(ctx)
		}
		// One that does not serve the port lacked sudo, which the user may have repaired since.
		if err == nil && (session == nil || s.notes().Guestd && session != s.onPort.Load()) {
			err = errors.New("no guestd serves the port")
		}
		return session, err
	})
}
