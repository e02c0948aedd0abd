package user

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// A Vault encrypts TOTP keys and tickets; *secret.Vault is one.
type Vault interface {
	SealForUser(binding string, value []byte) []byte
	OpenForUser(binding string, sealed []byte) (value []byte, ok bool)
	OpenTicket(binding string, sealed []byte) (value []byte, ok bool)
}

// A ticket proves that a user has passed the first of two steps. The client holds it, encrypted, so
// any controller can finish what another began, and nothing is stored for a step that is abandoned.
type ticket struct {
	User        string    `json:"user"`
	Credentials string    `json:"credentials"` // see credentialsOf
	Expires     time.Time `json:"expires"`
	Key         string    `json:"key,omitempty"` // of an enrolment
}

// credentialsOf changes with the user's password and factor, and with each code that is accepted.
// So a ticket works once, and does not outlast a reset.
func credentialsOf(user state.User) string {
	text := user.Password
	if factor := user.Factor; factor != nil {
		text += fmt.Sprintf(" %x %d %q", factor.Sealed, factor.Step, factor.Recovery)
	}
	return digestOf(text)
}

func (d *Directory) issueTicket(purpose string, user state.User, life time.Duration, key string) string {
	value, _ := json.Marshal(ticket{user.ID, credentialsOf(user), time.Now().Add(life).UTC(), key}) // it holds only strings and a time
	return base64.RawURLEncoding.EncodeToString(d.config.Vault.SealForUser(purpose, value))
}

// redeemTicket returns the user and the key of a valid ticket.
func (d *Directory) redeemTicket(r store.Reader, purpose, token string) (user state.User, key string, ok bool) {
	sealed, _ := base64.RawURLEncoding.DecodeString(token) // a damaged one does not open
	value, ok := d.config.Vault.OpenTicket(purpose, sealed)
	var t ticket
	if !ok || json.Unmarshal(value, &t) != nil || !time.Now().Before(t.Expires) {
		return user, "", false
	}
	user, err := state.Users.Get(r, t.User)
	return user, t.Key, err == nil && credentialsOf(user) == t.Credentials
}

// ChallengeLife is the time between the right password and the code.
const ChallengeLife = 5 * time.Minute

const challengePurpose = "challenge"

// Challenge is the error of a log-in with the right password, and a missing or refused code.
type Challenge struct {
	Err   error
	Token string // for AnswerChallenge
}

func (c *Challenge) Error() string { return c.Err.Error() }

// Unwrap returns why the code was refused.
func (c *Challenge) Unwrap() error { return c.Err }

// ErrNoCode means that a log-in lacks only a code. It is also [ErrDenied].
var ErrNoCode error = errNoCode

// aboutCode reports whether a log-in could succeed with another code.
func aboutCode(err error) bool {
	_, wrong := errors.AsType[wrongCode](err)
	return wrong || errors.Is(err, ErrThrottled)
}

// AnswerChallenge finishes a log-in with a TOTP code or a recovery code.
func (d *Directory) AnswerChallenge(ctx context.Context, token, code string, from Origin) (Login, error) {
	if err := d.usesPasswords(); err != nil {
		return Login{}, err
	}
	known, _, _ := d.redeemTicket(d.config.Store.Latest(), challengePurpose, token) // for the audit log
	login, err := d.startSession(ctx, Login{User: d.Describe(known)}, code, func(tx store.Tx) (state.User, error) {
		user, _, ok := d.redeemTicket(tx, challengePurpose, token)
		if !ok {
			return user, errChallenge
		}
		return remember(user, from), nil
	})
	if aboutCode(err) {
		err = &Challenge{err, token}
	}
	return login, err
}

// codeTimeout bounds a transaction that checks a code.
const codeTimeout = 15 * time.Second

// withCode runs change for the user that find returns, if the user has no second factor or the code
// is right. Every way of presenting a code leads here. Checking, counting and using it up are one
// transaction, so concurrent requests to any controllers cannot use a code twice or exceed the
// limit. change must store the user; what find changes in its copy is dropped if the code is wrong.
func (d *Directory) withCode(ctx context.Context, code string, find func(store.Tx) (state.User, error), change func(store.Tx, state.User) error) error {
	// Hanging up must not keep a wrong code from being counted, and neither must a full store.
	ctx, cancel := context.WithTimeout(store.MakingRoom(context.WithoutCancel(ctx)), codeTimeout)
	defer cancel()
	var refused error
	err := d.update(ctx, func(tx store.Tx) error {
		refused = nil
		user, err := find(tx)
		if err != nil {
			return err
		}
		if user.Factor != nil {
			user.Factor, refused = d.spendCode(user, code, time.Now())
		}
		if refused == nil {
			return change(tx, user)
		}
		stored, err := state.Users.Get(tx, user.ID)
		if err != nil || stored.Factor.Failures == user.Factor.Failures {
			return err
		}
		stored.Factor = user.Factor
		return state.Users.Put(tx, stored)
	})
	if err != nil {
		return err
	}
	return refused
}
