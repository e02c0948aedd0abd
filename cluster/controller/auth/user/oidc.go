package user

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/google/uuid"
	"golang.org/x/sync/singleflight"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// OIDC names the OpenID Connect provider whose ID tokens log users in.
type OIDC struct {
	Issuer    string
	ClientID  string
	Transport http.RoundTripper // nil is http.DefaultTransport
	NewUsers  Filter
}

const (
	// MaxNewcomers bounds the users who have logged in with OIDC and were never given a role.
	MaxNewcomers = 1000
	// NewcomerLife is how long such a user is kept after the last visit.
	NewcomerLife = 30 * 24 * time.Hour

	// clockSkew is how far the clocks of the provider and of controllers may differ.
	clockSkew = 5 * time.Minute
	// idTokenAge bounds how long used tokens must be remembered. Microsoft Entra ID dates its
	// tokens five minutes into the past.
	idTokenAge = 5*time.Minute + clockSkew
	// maxIDTokens is how many are remembered for one user.
	maxIDTokens   = 100
	issuerTimeout = 10 * time.Second
	maxSubject    = 255 // OpenID Connect Core, section 2
)

// issuer discovers the provider on first use, so that a controller starts while it is down.
type issuer struct {
	verifier  atomic.Pointer[oidc.IDTokenVerifier]
	discovery singleflight.Group
}

func (i *issuer) discover(config OIDC) (*oidc.IDTokenVerifier, error) {
	if verifier := i.verifier.Load(); verifier != nil {
		return verifier, nil
	}
	_, err, _ := i.discovery.Do("", func() (any, error) {
		// Requests share the discovery, so it has the client's deadline and not one of theirs.
		ctx := oidc.ClientContext(context.Background(), &http.Client{Transport: config.Transport, Timeout: issuerTimeout})
		provider, err := oidc.NewProvider(ctx, config.Issuer)
		if err == nil {
			i.verifier.Store(provider.Verifier(&oidc.Config{ClientID: config.ClientID}))
		}
		return nil, err
	})
	return i.verifier.Load(), err
}

// identity is what a verified ID token says.
type identity struct {
	Subject         string `json:"sub"`
	AuthorizedParty string `json:"azp"`
	Email           string `json:"email"`
	EmailVerified   any    `json:"email_verified"` // some providers send a string
	Username        string `json:"preferred_username"`

	claims json.RawMessage
	issued time.Time
}

func (d *Directory) verifyIDToken(ctx context.Context, raw string) (who identity, err error) {
	config := d.config.OIDC
	verifier, err := d.issuer.discover(config)
	if err != nil {
		return who, d.issuerDown(err)
	}
	token, err := verifier.Verify(ctx, raw)
	switch {
	case err != nil && strings.Contains(err.Error(), "signature: fetching keys"): // the library has no type for it
		return who, d.issuerDown(err)
	case err != nil:
		return who, denied("the ID token is not valid (%.200s); log in again, and tell an operator if that fails too", err)
	}
	err = errors.Join(token.Claims(&who.claims), token.Claims(&who))
	who.issued = token.IssuedAt
	switch {
	case err != nil || who.Subject == "" || len(who.Subject) > maxSubject:
		return who, denied("the ID token has no usable subject or profile; an operator must check the identity provider")
	case who.AuthorizedParty != "" && who.AuthorizedParty != config.ClientID:
		return who, denied("the ID token was issued to another application; log in again")
	case time.Since(who.issued) > idTokenAge || time.Until(who.issued) > clockSkew:
		return who, denied("the ID token was not issued in the last ten minutes; log in again, or ask an operator to check the controller's clock")
	}
	return who, nil
}

// issuerDown keeps the cause from the client, who may be anybody.
func (d *Directory) issuerDown(cause error) error {
	d.issuerLog.Do(func() {
		d.config.Logger.Warn("cannot use the OIDC issuer", slog.String("issuer", d.config.OIDC.Issuer), slog.Any("error", cause))
	})
	return fmt.Errorf("%w: the controller cannot reach the identity provider; try again later, or ask an operator to read the controller's log", cluster.ErrUnavailable)
}

// LogInWithIDToken starts a session for the user that an ID token names by issuer and subject. At
// the first log-in it creates a user of the cluster, without a role. A token works once.
func (d *Directory) LogInWithIDToken(ctx context.Context, raw string) (Login, error) {
	issuer := d.config.OIDC.Issuer
	if issuer == "" {
		return Login{}, fmt.Errorf("%w: the controller has no single sign-on; log in with a password, or set web.oidc in its cluster file", cluster.ErrConflict)
	}
	who, err := d.verifyIDToken(ctx, raw)
	if err != nil {
		return Login{}, err
	}
	digest := digestOf(string(who.claims)) // not of the token, because a signature can be re-encoded
	// A user who logs in with OIDC has no password, and so no second factor here.
	return d.startSession(ctx, Login{}, "", func(tx store.Tx) (user state.User, err error) {
		if state.UsedIDTokens.Has(tx, digest) {
			return user, denied("the ID token was already used; log in again")
		}
		user, known := first(state.Users.By(tx, state.BySubject, state.SubjectKey(issuer, who.Subject)))
		if !known || user.Newcomer {
			if err := d.config.OIDC.NewUsers.check(who); err != nil {
				return user, err
			}
		}
		if !known {
			if user, err = addNewcomer(tx, issuer, who); err != nil {
				return user, err
			}
		}
		now := time.Now()
		if count(state.UsedIDTokens.By(tx, state.ByUser, user.ID), func(t state.UsedIDToken) bool { return t.Expires.After(now) }) >= maxIDTokens {
			return user, errAttempts
		}
		return user, state.UsedIDTokens.Put(tx, state.UsedIDToken{Digest: digest, User: user.ID, Expires: who.issued.Add(idTokenAge + clockSkew).UTC()})
	})
}

// addNewcomer creates a user under a free name. Two first log-ins of one subject compete for the
// same name, so the second transaction runs again and finds the user.
func addNewcomer(tx store.Tx, issuer string, who identity) (state.User, error) {
	user := state.User{ID: uuid.NewString(), Name: who.name(), Issuer: issuer, Subject: who.Subject, Newcomer: true, Created: time.Now().UTC()}
	if count(state.Users.OfCluster(tx), func(u state.User) bool { return u.Newcomer }) >= MaxNewcomers {
		return user, fmt.Errorf("%w: %d users are waiting for a role, which is the limit; ask an operator to delete some", cluster.ErrOverQuota, MaxNewcomers)
	}
	if _, taken := named(tx, state.Operator, user.Name); taken || cluster.ValidID(user.Name) {
		user.Name += "-" + user.ID[:8]
	}
	return user, add(tx, user)
}

var (
	emailAddress = lazyregexp.New(`^[a-z0-9][a-z0-9._+-]{0,63}@[a-z0-9-]+(\.[a-z0-9-]+)+$`)
	notInName    = lazyregexp.New(`[^a-z0-9]+`)
)

// name proposes a user's name. Only a verified e-mail address gives one with an @, and its domain
// has a dot. So nobody can pose as ann@blue, or as the owner of an address.
func (who identity) name() string {
	const maxEmail, maxName = 118, 54 // with room for a suffix
	if email := who.verifiedEmail(); len(email) <= maxEmail && emailAddress.MatchString(email) {
		return email
	}
	name := notInName.ReplaceAllString(strings.ToLower(who.Username), "-")
	return cmp.Or(strings.Trim(name[:min(len(name), maxName)], "-"), "user")
}

// verifiedEmail returns the address in lower case, or "" unless the provider has verified it.
func (who identity) verifiedEmail() string {
	if who.EmailVerified != true && who.EmailVerified != "true" {
		return ""
	}
	return strings.Map(lowerASCII, who.Email) // ToLower would turn the Kelvin sign into a k
}

func lowerASCII(r rune) rune {
	if 'A' <= r && r <= 'Z' {
		return r + 'a' - 'A'
	}
	return r
}
