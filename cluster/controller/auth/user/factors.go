package user

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/pquerna/otp/totp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/access"
)

// requiredBy returns the scopes that require a second factor of a user: the cluster, or tenants.
// A tenant cannot require one of operators, who could lift that requirement anyway.
func (d *Directory) requiredBy(r store.Reader, user state.User) (scopes []string) {
	switch {
	case d.UsesOIDC() || user.ID == "":
		return nil
	case d.config.RequireSecondFactor:
		return []string{state.Operator}
	case user.Operator:
		return nil
	}
	for id := range user.Roles {
		if tenant, _ := state.Tenants.Get(r, id); tenant.RequireSecondFactor {
			scopes = append(scopes, id)
		}
	}
	return scopes
}

// needsFactor returns [access.Caller.NeedsFactor].
func (d *Directory) needsFactor(r store.Reader, user state.User) []string {
	if user.Factor != nil {
		return nil
	}
	return d.requiredBy(r, user)
}

// withhold removes the roles that need a second factor which the caller lacks. A tenant withholds
// only its own, because its owners can grant a role to any user of the cluster, unasked.
func withhold(caller access.Caller) access.Caller {
	if len(caller.NeedsFactor) > 0 {
		caller.Operator, caller.Roles = false, maps.Clone(caller.Roles) // readers share the stored map
		maps.DeleteFunc(caller.Roles, func(tenant string, _ cluster.Role) bool { return caller.NeedsFactorIn(tenant) })
	}
	return caller
}

// FactorStatus describes a user's own second factor.
type FactorStatus struct {
	Enabled, Required bool
	RecoveryCodes     int // unused
}

// FactorOf returns the status of the caller's second factor. It is zero for an API key.
func (d *Directory) FactorOf(caller access.Caller) (status FactorStatus) {
	if d.hasPassword(caller) != nil {
		return status
	}
	r := d.config.Store.Latest()
	user, _ := state.Users.Get(r, caller.User) // a deleted user has no factor
	if user.Factor != nil {
		status.Enabled, status.RecoveryCodes = true, len(user.Factor.Recovery)
	}
	status.Required = len(d.requiredBy(r, user)) > 0
	return status
}

// Proof authorizes a change of the caller's second factor, which a stolen session must not make.
type Proof struct {
	Password string
	Code     string // needed if the user has a second factor
	From     Origin
}

// changeFactor checks a proof, and stores the user as change leaves it.
func (d *Directory) changeFactor(ctx context.Context, caller access.Caller, proof Proof, change func(store.Tx, *state.User) error) error {
	checked, err := d.checkOwnPassword(ctx, caller, "password", proof.Password, proof.From)
	if err != nil {
		return err
	}
	find := func(tx store.Tx) (state.User, error) { return unchanged(tx, checked) }
	err = d.withCode(ctx, proof.Code, find, func(tx store.Tx, user state.User) error {
		if err := change(tx, &user); err != nil {
			return err
		}
		return state.Users.Put(tx, user)
	})
	if wrong, ok := errors.AsType[wrongCode](err); ok { // ErrDenied would look like the end of the session
		return invalid("code", "%s", string(wrong))
	}
	return err
}

// EnrolmentLife is the time to scan a key and enter its first code.
const EnrolmentLife = 15 * time.Minute

// Enrolment is a new TOTP key that is not active yet.
type Enrolment struct {
	Token string
	Key   string // in base32
	URI   string // otpauth://
}

func enrolmentPurpose(caller access.Caller) string { return "enrolment/" + caller.CredentialID }

// StartEnrolment creates a key for the caller. A present second factor stays until EnableFactor.
func (d *Directory) StartEnrolment(ctx context.Context, caller access.Caller, proof Proof) (enrolment Enrolment, err error) {
	key, err := totp.Generate(totp.GenerateOpts{Issuer: d.factorIssuer(), AccountName: cmp.Or(caller.Name, "user"), Period: codePeriod, Digits: codeDigits})
	if err != nil {
		return enrolment, fmt.Errorf("create a TOTP key: %w", err)
	}
	var token string
	err = d.changeFactor(ctx, caller, proof, func(_ store.Tx, user *state.User) error {
		token = d.issueTicket(enrolmentPurpose(caller), *user, EnrolmentLife, key.Secret())
		return nil
	})
	if err != nil {
		return enrolment, err
	}
	return Enrolment{Token: token, Key: key.Secret(), URI: key.URL()}, nil
}

// factorIssuer is the label under which authenticator apps list the key.
func (d *Directory) factorIssuer() string {
	if name := d.config.Cluster; name != "" && name != "ciao" {
		return "ciao " + name
	}
	return "ciao"
}

// EnableFactor activates the key of an enrolment, ends the user's other sessions, and returns new
// recovery codes. Wrong codes need no limit here, because the caller knows the key.
func (d *Directory) EnableFactor(ctx context.Context, caller access.Caller, token, code string) (recovery []string, err error) {
	if err := d.hasPassword(caller); err != nil {
		return nil, err
	}
	recovery, digests := newRecoveryCodes(caller.User)
	// A user who must enrol cannot make room in a full store before that.
	err = d.update(store.MakingRoom(ctx), func(tx store.Tx) error {
		user, key, ok := d.redeemTicket(tx, enrolmentPurpose(caller), token)
		if !ok || user.ID != caller.User {
			return fmt.Errorf("%w: this set-up has expired or is already complete; check the Account page, and start again there", cluster.ErrConflict)
		}
		step := matchStep(key, normalizeCode(code), time.Now())
		if step == 0 {
			return invalid("code", "does not match this key; enter the 6 digits that the app shows now, and check your phone's clock")
		}
		user.Factor = &state.SecondFactor{Sealed: d.config.Vault.SealForUser(user.FactorBinding(), []byte(key)), Step: step, Recovery: digests}
		return cmp.Or(endSessions(tx, user.ID, caller.CredentialID), state.Users.Put(tx, user))
	})
	if err != nil {
		return nil, err
	}
	return recovery, nil
}

var errNoFactor = fmt.Errorf("%w: you have no second factor; set one up on the Account page", cluster.ErrConflict)

// RenewRecoveryCodes replaces all of the caller's recovery codes.
func (d *Directory) RenewRecoveryCodes(ctx context.Context, caller access.Caller, proof Proof) ([]string, error) {
	recovery, digests := newRecoveryCodes(caller.User)
	err := d.changeFactor(ctx, caller, proof, func(_ store.Tx, user *state.User) error {
		if user.Factor == nil {
			return errNoFactor
		}
		factor := *user.Factor
		factor.Recovery, user.Factor = digests, &factor
		return nil
	})
	if err != nil {
		return nil, err
	}
	return recovery, nil
}

// DisableFactor removes the caller's second factor, unless one is required.
func (d *Directory) DisableFactor(ctx context.Context, caller access.Caller, proof Proof) error {
	if status := d.FactorOf(caller); status.Enabled && status.Required {
		return fmt.Errorf("%w: an operator requires a second factor, so you can replace yours, but not turn it off", cluster.ErrConflict)
	}
	return d.changeFactor(ctx, caller, proof, func(_ store.Tx, user *state.User) error {
		if user.Factor == nil {
			return errNoFactor
		}
		user.Factor = nil
		return nil
	})
}

// ResetFactor removes a user's second factor, and ends the sessions, which may be on a lost phone.
// An owner may do this for the tenant's users, whom the owner could also delete and create again.
// An API key may not, nor may the user's own session, which would then need no code to remove it.
func (d *Directory) ResetFactor(ctx context.Context, caller access.Caller, scope, ref string) (reset User, err error) {
	if err := manages(caller, scope); err != nil {
		return reset, err
	}
	if caller.By == cluster.ByAPIKey {
		return reset, fmt.Errorf("%w: an API key cannot reset a second factor; use a certificate or the web UI", cluster.ErrPermission)
	}
	err = d.update(store.MakingRoom(ctx), func(tx store.Tx) error {
		row, err := findOwn(tx, scope, ref)
		switch {
		case err != nil:
			return err
		case row.ID == caller.User && caller.By == cluster.BySession:
			return fmt.Errorf("%w: you cannot reset your own second factor; replace it on the Account page, with a code or a recovery code", cluster.ErrConflict)
		case row.Factor == nil:
			return fmt.Errorf("%w: %s has no second factor; to reset the password, use --invite", cluster.ErrConflict, state.LoginName(tx, row))
		}
		row.Factor = nil
		reset = describe(tx, scope, row)
		return cmp.Or(endSessions(tx, row.ID, ""), state.Users.Put(tx, row))
	})
	return reset, err
}
