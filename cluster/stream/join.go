package stream

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Join passes messages between the user and the node until the stream ends or one of them leaves,
// and closes both connections. It tells the user if the node leaves, or if ctx ends with a cause of
// class cluster.ErrPermission. A user who reads nothing for Patience has left.
//
// The error says who left early; nil is a normal end.
func Join(ctx context.Context, user, node Conn) error {
	ctx, cancel := context.WithCancelCause(ctx)
	user, node = patient{user}, patient{node}
	// A connection closes with the context of a call on it, so the user's has to last longer.
	userCtx, hangUp := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() {
		if Revoked(ctx) != nil {
			_ = wait.Sleep(userCtx, farewell) // ends early once the user was told
		}
		hangUp()
	})
	var carrying sync.WaitGroup
	carrying.Go(func() {
		if err := toNode(ctx, userCtx, user, node); err != nil {
			cancel(err)
		}
	})
	err := toUser(ctx, userCtx, node, user)
	if why := Revoked(ctx); why != nil && err != nil {
		err = errors.Join(err, tell(userCtx, user, why))
	}
	var closing sync.WaitGroup
	closing.Go(user.Close)
	closing.Go(node.Close)
	closing.Wait()
	cancel(nil)
	hangUp()
	carrying.Wait()
	return err
}

// farewell is how long a user who has lost the right to a stream has to read why.
const farewell = time.Second

// Revoked returns why ctx has ended, if that is because the user has lost the right to a stream.
func Revoked(ctx context.Context) error {
	if cause := context.Cause(ctx); errors.Is(cause, cluster.ErrPermission) {
		return cause
	}
	return nil
}

var errNodeLeft = errors.New("the node left")

// toNode returns why the user left. toUser notices if the node leaves.
func toNode(ctx, userCtx context.Context, user, node Conn) error {
	for {
		m, err := user.Read(userCtx)
		if err != nil {
			return fmt.Errorf("the user left: %w", err)
		}
		if ctx.Err() != nil || node.Write(ctx, m) != nil {
			return nil
		}
	}
}

func toUser(ctx, userCtx context.Context, node, user Conn) error {
	for {
		m, err := node.Read(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			return errors.Join(errNodeLeft, err, tell(userCtx, user, errLost))
		}
		if err := user.Write(userCtx, m); err != nil {
			return fmt.Errorf("the user left: %w", err)
		}
		if m.Channel == Ended {
			return nil
		}
	}
}

var errLost = fmt.Errorf("%w: the connection to the instance's node broke; `ciao show instance` shows the instance's state", cluster.ErrUnavailable)

// tell ends the user's stream with an error.
func tell(ctx context.Context, user Conn, why error) error {
	last, err := ended(0, why)
	if err != nil {
		return err
	}
	return user.Write(ctx, last)
}
