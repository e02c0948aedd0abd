package user

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/access"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// Limits of sessions.
const (
	SessionIdle = 12 * time.Hour     // after the last noted use
	SessionLife = 7 * 24 * time.Hour // after the log-in
	// MaxSessions is per user. Another log-in ends the least recently used one.
	MaxSessions = 20
)

// Login is the result of a log-in. After a failure only User is set, and only if the user is known:
// that is for the audit log, and must not reach the client.
type Login struct {
	User      User
	Caller    access.Caller
	Token     string
	Recovered bool // with a recovery code
}

// ended reports whether a session has expired, or its user is gone.
func ended(r store.Reader, s state.Session, now time.Time) bool {
	return now.Sub(s.Seen) >= SessionIdle || now.Sub(s.Created) >= SessionLife || !state.Users.Has(r, s.User)
}

func (d *Directory) sessionCaller(r store.Reader, digest string) (caller access.Caller, seen time.Time, err error) {
	session, err := state.Sessions.Get(r, digest)
	if err != nil || ended(r, session, time.Now()) || session.Issuer != d.config.OIDC.Issuer {
		return caller, seen, errSession
	}
	user, err := state.Users.Get(r, session.User)
	return d.callerIn(r, user, session), session.Seen, err
}

func (d *Directory) callerIn(r store.Reader, user state.User, session state.Session) access.Caller {
	caller := withhold(d.callerOf(r, user))
	caller.By, caller.CredentialID, caller.Expires = cluster.BySession, session.ID, session.Created.Add(SessionLife)
	return caller
}

// startSession stores the user that authenticate returns, with a new session. A user with a second
// factor also needs a code. On error it returns failed. It may use the reserve of a full store,
// because people must log in to delete things, and sessions are bounded.
func (d *Directory) startSession(ctx context.Context, failed Login, code string, authenticate func(store.Tx) (state.User, error)) (login Login, err error) {
	token, digest := newToken(sessionPrefix)
	err = d.withCode(ctx, code, authenticate, func(tx store.Tx, user state.User) (err error) {
		others := sorting.Sorted(state.Sessions.By(tx, state.ByUser, user.ID), func(a, b state.Session) int { return b.Seen.Compare(a.Seen) })
		for _, old := range others[min(len(others), MaxSessions-1):] {
			err = errors.Join(err, state.Sessions.Delete(tx, old.Digest))
		}
		user.Seen = time.Now().UTC()
		session := state.Session{
			ID:      uuid.NewString(),
			Digest:  digest,
			User:    user.ID,
			Issuer:  d.config.OIDC.Issuer,
			Created: user.Seen,
			Seen:    user.Seen,
		}
		login = Login{User: describe(tx, state.Operator, user), Caller: d.callerIn(tx, user, session), Token: token}
		login.Recovered = user.Factor != nil && len(normalizeCode(code)) == recoveryLength
		// Writing the user serializes this with other log-ins, resets and the deletion.
		return errors.Join(err, state.Users.Put(tx, user), state.Sessions.Create(tx, session))
	})
	if err != nil {
		return failed, err
	}
	return login, nil
}

// touchSession notes a use, unless a concurrent request has done so or has ended the session.
func touchSession(tx store.Tx, digest string) error {
	session, noSession := state.Sessions.Get(tx, digest)
	if noSession != nil || time.Since(session.Seen).Abs() < noteEvery {
		return nil
	}
	user, noUser := state.Users.Get(tx, session.User)
	if noUser != nil {
		return nil
	}
	session.Seen = time.Now().UTC()
	user.Seen = session.Seen
	return errors.Join(state.Sessions.Put(tx, session), state.Users.Put(tx, user))
}

// endSessions deletes a user's sessions, except the one with the id keep.
func endSessions(tx store.Tx, user, keep string) (err error) {
	for session := range state.Sessions.By(tx, state.ByUser, user) {
		if session.ID != keep {
			err = cmp.Or(err, state.Sessions.Delete(tx, session.Digest))
		}
	}
	return err
}

// LogOut ends the caller's session.
func (d *Directory) LogOut(ctx context.Context, caller access.Caller) error {
	if caller.By != cluster.BySession {
		return fmt.Errorf("%w: this request has no session to end; revoke an API key with `ciao delete api-key`, and a certificate with `ciao revoke`", cluster.ErrInvalid)
	}
	return d.update(store.MakingRoom(ctx), func(tx store.Tx) error {
		for session := range state.Sessions.By(tx, state.ByUser, caller.User) {
			if session.ID == caller.CredentialID {
				return state.Sessions.Delete(tx, session.Digest)
			}
		}
		return nil
	})
}
