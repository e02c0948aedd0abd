package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// CreateMove begins a move; see [Client.WaitMove]. Only operators may call it. If several tenants
// use the name, choose one with [Client.ForTenant].
func (c *Client) CreateMove(ctx context.Context, request api.NewMove) (api.Move, error) {
	return exchange[api.Move](ctx, c, http.MethodPost, "moves", nil, request)
}

// ConvertVolume begins to move a filesystem volume to another storage; see [Client.WaitMove].
func (c *Client) ConvertVolume(ctx context.Context, ref string, request api.Conversion) (api.Move, error) {
	return exchange[api.Move](ctx, c, http.MethodPost, "volumes/"+url.PathEscape(ref)+"/convert", nil, request)
}

// CancelConversion is like [Client.CancelMove] for a volume's conversion, and needs no operator.
func (c *Client) CancelConversion(ctx context.Context, volume string) (api.Move, error) {
	return exchange[api.Move](ctx, c, http.MethodPost, "volumes/"+url.PathEscape(volume)+"/cancel-conversion", nil, nil)
}

// Moves lists the unfinished and recent moves of the tenant's data.
func (c *Client) Moves(ctx context.Context) ([]api.Move, error) {
	return all[api.Move](ctx, c, "moves", nil)
}

// Move returns a move by id.
func (c *Client) Move(ctx context.Context, id string) (api.Move, error) {
	return get[api.Move](ctx, c, "moves/"+url.PathEscape(id), nil)
}

// CancelMove begins to undo a move. It fails with cluster.ErrConflict once the move is committed.
// Only operators may call it.
func (c *Client) CancelMove(ctx context.Context, id string) (api.Move, error) {
	return exchange[api.Move](ctx, c, http.MethodPost, "moves/"+url.PathEscape(id)+"/cancel", nil, nil)
}

// WaitMove waits until a move has ended, also across a restart of the controller, and fails unless
// it is done. It returns the last state that it has seen, also with an error. report may be nil.
// The instances may still be starting on the target.
func (c *Client) WaitMove(ctx context.Context, id string, report func(api.Move)) (api.Move, error) {
	return c.followMove(ctx, id, func(m api.Move) bool {
		if report != nil {
			report(m)
		}
		return false
	})
}

// WaitMoveAccepted is like [Client.WaitMove], but also returns when the target has accepted the
// move, or when the move waits for its turn.
func (c *Client) WaitMoveAccepted(ctx context.Context, id string) (api.Move, error) {
	return c.followMove(ctx, id, func(m api.Move) bool {
		if m.Phase == cluster.MovePending {
			return m.Attempts == 0 && m.Reason != ""
		}
		return m.Phase != cluster.MoveUndoing
	})
}

func (c *Client) followMove(ctx context.Context, id string, enough func(api.Move) bool) (last api.Move, err error) {
	err = c.follow(ctx, api.ChangeMove, func(ctx context.Context) (bool, error) {
		m, err := c.Move(ctx, id)
		if err != nil {
			return false, err
		}
		last = m
		return enough(m) || m.Phase.Ended(), nil
	})
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return last, failed(cluster.ErrTimeout, "the move has not finished yet, and continues; `ciao show move %s` shows its state", id)
	case err != nil:
		return last, err
	case last.Phase == cluster.MoveCancelled:
		return last, failed(cluster.ErrConflict, "the move of %s was cancelled", last.Name)
	case last.Phase == cluster.MoveFailed:
		return last, moveFailure(last)
	}
	return last, nil
}

// moveFailure returns the error of a failed move, with the class of its cause.
func moveFailure(m api.Move) error {
	err := fmt.Errorf("the move of %s failed: %s", m.Name, m.Reason)
	switch m.Cause {
	case cluster.CauseNotLive:
		return failure{cluster.ErrConflict, err}
	case cluster.CauseFull, cluster.CauseNoNode:
		return failure{cluster.ErrNoCapacity, err}
	case cluster.CauseInterrupted:
		return failure{cluster.ErrUnavailable, err}
	}
	return err
}
