package notify

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"
	"golang.org/x/time/rate"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/notify/send"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

const (
	maxClusterChannels = 20

	// A scope may send testBurst tests at one controller, and then one per testPause.
	testBurst = 10
	testPause = 30 * time.Second
)

// Vault encrypts the addresses of channels; *secret.Vault is one.
type Vault interface {
	route.Opener
	SealChannel(*cluster.Channel, cluster.ChannelAccess)
	OpenChannel(cluster.Channel) (cluster.ChannelAccess, error)
}

// Sender makes one attempt to deliver a message; send.Sender is one.
type Sender interface {
	Send(context.Context, send.Target, cluster.Notification) send.Result
}

// Manager implements the use cases of channels. All fields are required.
type Manager struct {
	Store   store.Store
	Vault   Vault
	Sender  Sender
	Cluster string // its name, for the titles of messages

	tests sync.Map // *rate.Limiter by scope
}

// Settings are a channel's mutable settings. Nil fields are unchanged.
type Settings struct {
	// Address also drops the user, password and CA, so that they never go to another server.
	Address, User, Password, CA *string
	From                        *string
	To                          []string
	ErrorsOnly                  *bool
	NewSigningKey               bool

	ByOperator bool // who asks
}

// apply validates and seals the settings. It returns the signing key if that is new.
func (m *Manager) apply(c *cluster.Channel, s Settings) (signingKey string, err error) {
	access, err := m.Vault.OpenChannel(*c)
	switch {
	case s.Address != nil:
		access, c.Trusted = cluster.ChannelAccess{Address: strings.TrimSpace(*s.Address), SigningKey: access.SigningKey}, s.ByOperator
	case c.Sealed == nil:
		return "", fmt.Errorf("address: %w: it is missing", cluster.ErrInvalid)
	case err != nil:
		return "", err
	case c.Trusted && !s.ByOperator && (cmp.Or(s.User, s.Password, s.CA, s.From) != nil || s.To != nil):
		return "", fmt.Errorf("%w: an operator has chosen its address; ask one, or give an address of your own too", cluster.ErrPermission)
	}
	access.User, access.Password, access.CA = *cmp.Or(s.User, &access.User), *cmp.Or(s.Password, &access.Password), *cmp.Or(s.CA, &access.CA)
	c.From, c.ErrorsOnly = *cmp.Or(s.From, &c.From), *cmp.Or(s.ErrorsOnly, &c.ErrorsOnly)
	if s.To != nil {
		c.To = s.To
	}
	if c.Type == cluster.ChannelWebhook && (s.NewSigningKey || access.SigningKey == "") {
		signingKey = send.NewSigningKey()
		access.SigningKey = signingKey
	}
	var problems cluster.Problems
	problems.AddIf(s.NewSigningKey && c.Type != cluster.ChannelWebhook, "new_signing_key", "only a webhook has one")
	problems.AddIf(c.ErrorsOnly && c.Type == cluster.ChannelHeartbeat, "errors_only", "a heartbeat gets no messages; omit it")
	c.Version++
	m.Vault.SealChannel(c, access)
	return signingKey, cmp.Or(send.Validate(*c, access), problems.Err())
}

// Create adds a channel to a tenant, or to the cluster for state.Operator. It also returns the
// signing key of a webhook, which cannot be read again.
func (m *Manager) Create(ctx context.Context, scope, name string, kind cluster.ChannelType, s Settings) (c cluster.Channel, signingKey string, err error) {
	if !cluster.ValidName(name) || cluster.ValidID(name) { // never quoted: it may be the address
		return c, "", fmt.Errorf("name: %w: use at most 63 lower-case letters, digits and hyphens", cluster.ErrInvalid)
	}
	c = cluster.Channel{ID: uuid.NewString(), Name: name, Tenant: scope, Type: kind, Created: time.Now().UTC()}
	if signingKey, err = m.apply(&c, s); err != nil {
		return c, "", err
	}
	_, err = m.Store.Update(ctx, func(tx store.Tx) error {
		if err := state.Channels.Add(tx, c); err != nil || scope != state.Operator {
			return err
		}
		count := 0
		for range state.Channels.OfCluster(tx) {
			count++
		}
		if count > maxClusterChannels {
			return fmt.Errorf("%w: the cluster can have at most %d channels of its own; delete one", cluster.ErrTooLarge, maxClusterChannels)
		}
		return nil
	})
	return c, signingKey, state.Classify(err)
}

// Update changes a channel in a transaction. A message that waits is then retried at once.
func (m *Manager) Update(tx store.Tx, c *cluster.Channel, s Settings) (signingKey string, err error) {
	if signingKey, err = m.apply(c, s); err != nil {
		return "", err
	}
	if s.Address != nil { // the failure was that of the earlier one
		c.Failing, c.Reason = time.Time{}, ""
	}
	return signingKey, state.Channels.Update(tx, *c)
}

// Test sends a test message from this controller, and records the result as the channel's health.
func (m *Manager) Test(ctx context.Context, c cluster.Channel) (send.Result, error) {
	limiter, _ := m.tests.LoadOrStore(c.Tenant, rate.NewLimiter(rate.Every(testPause), testBurst))
	if !limiter.(*rate.Limiter).Allow() {
		return send.Result{}, state.Conflictf("too many tests were sent; wait for %s", testPause)
	}
	n := m.envelope(m.Store.Latest(), c)
	n.Test = true
	result := m.attempt(ctx, m.Store.Latest(), c, n)
	err := change(store.MakingRoom(ctx), m.Store, c.ID, func(_ store.Reader, row *cluster.Channel) bool {
		changed := row.Version == c.Version && noteResult(row, result)
		if changed && result.Delivered && row.Outbox != nil {
			row.Version++
		}
		return changed
	})
	return result, state.Classify(err)
}
