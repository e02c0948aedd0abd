package user

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/access"
)

const (
	// noteEvery is how often the use of a session or key is written to the store.
	noteEvery = 10 * time.Minute
	// storeTimeout bounds how long the store may delay the authentication of a request.
	storeTimeout = 2 * time.Second
	// notePause is the time until the next attempt to note a use, after one has failed.
	notePause = time.Minute
)

// IdentifyUser returns a user's name and current roles, for a certificate that names the user.
func (d *Directory) IdentifyUser(ctx context.Context, id string) (access.Caller, error) {
	return read(ctx, d, func(r store.Reader) (access.Caller, error) {
		user, err := state.Users.Get(r, id)
		if err != nil {
			return access.Caller{}, denied("the user of this certificate was deleted; ask an operator for a new certificate")
		}
		return d.callerOf(r, user), nil
	})
}

func (d *Directory) callerOf(r store.Reader, user state.User) access.Caller {
	return access.Caller{Name: state.LoginName(r, user), User: user.ID, Operator: user.Operator, Roles: user.Roles, NeedsFactor: d.needsFactor(r, user)}
}

// IdentifyToken returns the caller that a session's token or an API key stands for, and notes the
// use. The error is [ErrDenied] if the token is not valid.
func (d *Directory) IdentifyToken(ctx context.Context, token string) (access.Caller, error) {
	caller, seen, err := d.lookUp(ctx, token)
	if err != nil && d.catchUp(ctx) { // another controller may just have issued it
		caller, seen, err = d.lookUp(ctx, token)
	}
	if err == nil && time.Since(seen).Abs() >= noteEvery {
		d.noteUse(ctx, caller, token)
	}
	return caller, err
}

// CheckToken is IdentifyToken without noting a use, so that an open stream does not keep a session
// alive. It reads only memory.
func (d *Directory) CheckToken(ctx context.Context, token string) (access.Caller, error) {
	caller, _, err := d.lookUp(ctx, token)
	return caller, err
}

func (d *Directory) lookUp(ctx context.Context, token string) (caller access.Caller, seen time.Time, err error) {
	caller, err = read(ctx, d, func(r store.Reader) (caller access.Caller, err error) {
		switch {
		case strings.HasPrefix(token, sessionPrefix):
			caller, seen, err = d.sessionCaller(r, digestOf(token))
		case strings.HasPrefix(token, KeyPrefix), strings.HasPrefix(token, MetricsKeyPrefix):
			caller, seen, err = d.keyCaller(r, digestOf(token))
		default:
			err = denied("the bearer token is not an API key, which begins with %s; create one with `ciao create api-key`", KeyPrefix)
		}
		return caller, err
	})
	return caller, seen, err
}

// catchUp waits for the writes of other controllers, and reports whether it did.
func (d *Directory) catchUp(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return d.syncs.Allow() && d.config.Store.Sync(ctx) == nil
}

// noteUse never fails the request. It may use the store's reserve, because it adds no row, and
// sessions would otherwise end while a full store is being cleaned up.
func (d *Directory) noteUse(ctx context.Context, caller access.Caller, token string) {
	if failed := d.noteFailed.Load(); failed != nil && time.Since(*failed) < notePause {
		return
	}
	ctx, cancel := context.WithTimeout(store.MakingRoom(context.WithoutCancel(ctx)), storeTimeout)
	defer cancel()
	err := d.update(ctx, func(tx store.Tx) error {
		if caller.By == cluster.ByAPIKey {
			return touchKey(tx, caller.CredentialID)
		}
		return touchSession(tx, digestOf(token))
	})
	if err != nil {
		d.noteFailed.Store(new(time.Now()))
		d.config.Logger.Warn("cannot record the use of a credential", slog.String("caller", caller.Name), slog.Any("error", err))
	}
}
