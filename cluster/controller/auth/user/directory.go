// Package user manages users, their roles, and their credentials: invitations, passwords, second
// factors, OIDC ID tokens, sessions and API keys. The store has only digests and hashes of secrets,
// except for TOTP keys, which are encrypted.
//
// Methods that manage users and keys take the caller and a scope, which is a tenant's id or
// [state.Operator]. They enforce what a table of roles cannot express: a tenant sees nothing of
// other tenants, and cannot take over a user of the cluster.
package user

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"iter"
	"log/slog"
	"math/big"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/access"
)

// Config configures a Directory. Store and Vault are required.
type Config struct {
	Store  store.Store
	Vault  Vault
	Logger *slog.Logger
	// Revoked reports whether the certificate with a serial number is revoked.
	Revoked func(serial *big.Int) bool
	// WebURL is where users log in, for the links of invitations.
	WebURL string
	// Cluster is the cluster's name, for authenticator apps.
	Cluster string
	// RequireSecondFactor withholds all roles from the sessions of users without one.
	RequireSecondFactor bool
	// OIDC replaces passwords if its Issuer is set.
	OIDC OIDC
}

// Directory holds the cluster's users and their credentials. It is safe for concurrent use.
type Directory struct {
	config     Config
	hasher     *hasher
	attempts   attempts
	issuer     issuer
	issuerLog  rate.Sometimes
	syncs      *rate.Limiter             // for unknown tokens, which anybody can send
	noteFailed atomic.Pointer[time.Time] // when noting a use last failed
}

// New returns a Directory. It does not contact the OIDC issuer.
func New(config Config) *Directory {
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	return &Directory{config: config, hasher: newHasher(), issuerLog: rate.Sometimes{Interval: time.Minute}, syncs: rate.NewLimiter(20, 20)}
}

// WebURL returns where users log in, or "".
func (d *Directory) WebURL() string { return d.config.WebURL }

func (d *Directory) update(ctx context.Context, change func(store.Tx) error) error {
	_, err := d.config.Store.Update(ctx, change)
	return state.Classify(err)
}

func read[T any](ctx context.Context, d *Directory, find func(store.Reader) (T, error)) (found T, err error) {
	err = d.config.Store.View(ctx, func(r store.Reader) error {
		found, err = find(r)
		return err
	})
	return found, state.Classify(err)
}

// Prefixes of tokens, by which people and secret scanners recognize them.
const (
	KeyPrefix        = "ciao_key_"
	sessionPrefix    = "ciao_session_"
	invitationPrefix = "ciao_invitation_"

	// MetricsKeyPrefix makes older controllers refuse such a key, because they would take any key
	// without a tenant for an operator's. The digest covers the prefix, so it cannot be exchanged.
	MetricsKeyPrefix = "ciao_metrics_"
)

// newToken returns a token with 130 random bits, and its digest.
func newToken(prefix string) (token, digest string) {
	token = prefix + rand.Text()
	return token, digestOf(token)
}

// digestOf needs no salt for a random token, and lookups by digest leak nothing through timing.
func digestOf(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

// manages refuses a caller who may not manage the users and keys of a scope.
func manages(caller access.Caller, scope string) error {
	if !caller.RoleIn(scope).Includes(cluster.RoleOwner) {
		return fmt.Errorf("%w: only an owner can manage users and API keys", cluster.ErrPermission)
	}
	return nil
}

// checkGrant refuses an unknown role, and one that the caller does not have.
func checkGrant(caller access.Caller, scope string, role cluster.Role) error {
	switch {
	case !role.Includes(cluster.RoleViewer):
		return invalid("role", "%q is not a role; use viewer, member, owner or operator", role)
	case !caller.RoleIn(scope).Includes(role):
		return fmt.Errorf("%w: you cannot grant the role %s, because you do not have it", cluster.ErrPermission, role)
	}
	return nil
}

func checkName(name string) error {
	if !cluster.ValidName(name) || cluster.ValidID(name) {
		return invalid("name", "%q must be 1 to 63 lower-case letters, digits and hyphens, with no hyphen at either end, and not a UUID", name)
	}
	return nil
}

func invalid(field, format string, args ...any) error {
	return cluster.Problems{{Path: field, Problem: fmt.Sprintf(format, args...)}}
}

func first[T any](rows iter.Seq[T]) (row T, ok bool) {
	for row := range rows {
		return row, true
	}
	return row, false
}

func count[T any](rows iter.Seq[T], match func(T) bool) (n int) {
	for row := range rows {
		if match(row) {
			n++
		}
	}
	return n
}
