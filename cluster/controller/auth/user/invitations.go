package user

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/access"
)

// InvitationLife is how long an invitation is valid.
const InvitationLife = 3 * 24 * time.Hour

// UsesOIDC reports whether users log in with OIDC, and not with passwords.
func (d *Directory) UsesOIDC() bool { return d.config.OIDC.Issuer != "" }

func (d *Directory) usesPasswords() error {
	if d.UsesOIDC() {
		return errNoPassword
	}
	return nil
}

// invite replaces the user's password with an invitation, and returns its token.
func invite(user *state.User) (token string) {
	token, user.Invitation = newToken(invitationPrefix)
	user.InvitationExpires = time.Now().UTC().Add(InvitationLife)
	user.Password, user.Origins = "", nil
	return token
}

// Invite resets a user. The password, the sessions and any earlier invitation end at once, because
// they may be in the wrong hands. For the same reason it may use the reserve of a full store.
// A second factor stays, so the invitation is of no use without it.
func (d *Directory) Invite(ctx context.Context, caller access.Caller, scope, ref string) (invited User, err error) {
	if err := cmp.Or(manages(caller, scope), d.usesPasswords()); err != nil {
		return invited, err
	}
	err = d.update(store.MakingRoom(ctx), func(tx store.Tx) error {
		row, err := findOwn(tx, scope, ref)
		if err != nil {
			return err
		}
		if row.ID == caller.User && caller.By == cluster.BySession {
			return fmt.Errorf("%w: a new invitation would end your own session; change your password instead", cluster.ErrConflict)
		}
		token := invite(&row)
		invited = describe(tx, scope, row)
		invited.Token = token
		return cmp.Or(endSessions(tx, row.ID, ""), state.Users.Put(tx, row))
	})
	return invited, err
}

// CheckInvitation returns the user that a valid invitation is for.
func (d *Directory) CheckInvitation(ctx context.Context, token string) (User, error) {
	if err := d.usesPasswords(); err != nil {
		return User{}, err
	}
	return read(ctx, d, func(r store.Reader) (User, error) {
		row, err := invitee(r, token)
		return describe(r, state.Operator, row), err
	})
}

func invitee(r store.Reader, token string) (state.User, error) {
	user, ok := first(state.Users.By(r, state.ByInvitation, digestOf(token)))
	if !ok || !time.Now().Before(user.InvitationExpires) {
		return state.User{}, errInvitation
	}
	return user, nil
}

// AcceptInvitation sets the invited user's password, and logs the user in. A user who has a second
// factor needs a code, or else the invitation stays unused.
func (d *Directory) AcceptInvitation(ctx context.Context, token, password, code string, from Origin) (Login, error) {
	invited, err := d.CheckInvitation(ctx, token)
	if err != nil {
		return Login{}, err
	}
	failed := Login{User: invited}
	if err := checkPassword(password, invited.LoginName); err != nil {
		return failed, err
	}
	hash, err := d.hasher.hash(ctx, from, password)
	if err != nil {
		return failed, err
	}
	return d.startSession(ctx, failed, code, func(tx store.Tx) (state.User, error) {
		user, err := invitee(tx, token)
		user.Password, user.Invitation, user.InvitationExpires = hash, "", time.Time{}
		return remember(user, from), err
	})
}
