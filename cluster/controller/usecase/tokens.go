package usecase

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// How long a token can be valid. One that is valid for ever would end up in a wiki.
const (
	DefaultTokenLife = 24 * time.Hour
	minTokenLife     = time.Minute
	maxTokenLife     = 365 * 24 * time.Hour
)

// tokenMemory is how long an expired token is kept, so that whoever uses it learns why it fails.
const tokenMemory = 30 * 24 * time.Hour

// CreateToken makes a token with which any number of machines can join the cluster. Its secret is
// returned this once, and not kept. A zero validFor is DefaultTokenLife.
func (c *Controller) CreateToken(ctx context.Context, validFor time.Duration) (token cluster.Token, secret cluster.JoinToken, err error) {
	if c.authority == nil {
		return token, secret, errNoAuthority
	}
	if validFor == 0 {
		validFor = DefaultTokenLife
	}
	if validFor < minTokenLife || validFor > maxTokenLife {
		return token, secret, cluster.Problems{{Path: "valid_for", Problem: fmt.Sprintf("must be from %s to %s, it is %s", minTokenLife, maxTokenLife, validFor)}}
	}
	now := time.Now().UTC()
	secret = cluster.JoinToken{Authority: certs.Inspect(c.authority.Active()[0].Certificate).Fingerprint, Secret: rand.Text()}
	token = cluster.Token{ID: secret.ID(), Hash: secret.Hash(), Created: now, Expires: now.Add(validFor)}
	event := cluster.Event{Severity: cluster.Info, Reason: "TokenCreated", Message: "Token " + token.ID + " is valid until " + token.Expires.Format(time.RFC3339) + "."}
	return token, secret, c.update(ctx, func(tx store.Tx) error {
		return errors.Join(forgetTokens(tx, now.Add(-tokenMemory)), state.Tokens.Create(tx, token), state.PutEvent(tx, event))
	})
}

// forgetTokens removes tokens that had expired by then, as many as one transaction allows.
func forgetTokens(tx store.Tx, then time.Time) error {
	const most = 50
	var old []string
	for token := range state.Tokens.All(tx) {
		if token.Expires.Before(then) && len(old) < most {
			old = append(old, token.ID)
		}
	}
	for _, id := range old {
		if err := state.Tokens.Delete(tx, id); err != nil {
			return err
		}
	}
	return nil
}

// Tokens lists the tokens, also those that have expired not long ago.
func (c *Controller) Tokens(ctx context.Context, p Page) ([]cluster.Token, string, error) {
	return listed(ctx, c, p, func(t cluster.Token) string { return t.ID }, func(r store.Reader) []cluster.Token { return slices.Collect(state.Tokens.All(r)) })
}

// Token looks a token up by its id.
func (c *Controller) Token(ctx context.Context, id string) (cluster.Token, error) {
	return read(ctx, c, func(r store.Reader) (cluster.Token, error) { return findToken(r, id) })
}

// DeleteToken makes a token useless. Machines that have joined with it stay members.
func (c *Controller) DeleteToken(ctx context.Context, id string, match ...Tag) error {
	return c.update(ctx, func(tx store.Tx) error {
		token, err := findToken(tx, id, match...)
		if err != nil {
			return err
		}
		event := cluster.Event{Severity: cluster.Info, Reason: "TokenDeleted", Message: "Token " + token.ID + " was deleted and can no longer be used."}
		return errors.Join(state.Tokens.Delete(tx, token.ID), state.PutEvent(tx, event))
	})
}

func findToken(r store.Reader, id string, match ...Tag) (cluster.Token, error) {
	token, err := state.Tokens.Get(r, id)
	if err != nil {
		return token, state.NoSuch("token", id)
	}
	return token, CheckMatch("token", id, token, match)
}

// checkToken refuses a secret that lets nobody join now. The id by which the token is found says
// nothing about the rest of the secret, which is compared in constant time.
func (c *Controller) checkToken(ctx context.Context, secret string) error {
	given := cluster.JoinToken{Secret: secret}
	token, err := c.Token(ctx, given.ID())
	if err != nil && !errors.Is(err, cluster.ErrNotFound) {
		return err
	}
	if subtle.ConstantTimeCompare(token.Hash, given.Hash()) != 1 {
		return ErrBadToken
	}
	if !time.Now().Before(token.Expires) {
		return fmt.Errorf("%w: the token expired at %s; create another with `ciao create token`", cluster.ErrPermission, token.Expires.Format(time.RFC3339))
	}
	return nil
}
