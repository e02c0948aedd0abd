package standby

import (
	"context"
	"fmt"
	"io"
	"net"
	"time"

	"golang.org/x/sync/errgroup"
)

// Serve calls run whenever the controller becomes the leader, with a context that is canceled when
// it stops leading. It serves one connection at a time, and returns when ctx ends or run fails.
func Serve(ctx context.Context, listener net.Listener, scale float64, run func(context.Context) error) error {
	defer listener.Close()
	defer context.AfterFunc(ctx, func() { listener.Close() })()
	for {
		conn, err := listener.Accept()
		if err == nil {
			err = session{conn, scaled(patience, scale)}.serve(ctx, run)
		}
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("standby scheduler: %w", err)
		}
	}
}

// session is a connection from the controller.
type session struct {
	conn     net.Conn
	patience time.Duration
}

// serve returns when the connection ends, with an error only if run has failed.
func (s session) serve(ctx context.Context, run func(context.Context) error) error {
	defer s.conn.Close()
	defer context.AfterFunc(ctx, func() { s.conn.Close() })()
	for s.await(leading) {
		var active errgroup.Group
		term, end := context.WithCancel(ctx)
		active.Go(func() error {
			err := run(term)
			if term.Err() == nil {
				s.conn.Close() // the controller must resign
			}
			return err
		})
		connected := s.await(following)
		end()
		if err := active.Wait(); err != nil || !connected {
			return err
		}
	}
	return nil
}

// await acknowledges messages until one announces the given role. It returns false if the
// connection closes or times out.
func (s session) await(role byte) bool {
	message := make([]byte, 1)
	for {
		err := s.conn.SetDeadline(time.Now().Add(s.patience))
		if err == nil {
			_, err = io.ReadFull(s.conn, message)
		}
		if err == nil {
			_, err = s.conn.Write(message)
		}
		if err != nil || message[0] == role {
			return err == nil
		}
	}
}
