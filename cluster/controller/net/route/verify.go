package route

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/fair"
)

// Resolver looks up DNS records. *net.Resolver implements it.
type Resolver interface {
	LookupTXT(ctx context.Context, name string) ([]string, error)
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// Limits of the TXT lookups. The delay between lookups is a tenth of the claim's age, clamped to
// shortestPause and longestPause.
const (
	lookupTimeout = 5 * time.Second
	maxLookups    = 8 // concurrent lookups; at most one per tenant
	promptPause   = 5 * time.Second
	shortestPause = 15 * time.Second
	longestPause  = 6 * time.Hour
)

// Verifier is the leader's loop that activates a claim when it finds its TXT record. A claim never
// expires.
type Verifier struct{ Resolver Resolver }

// Run is a loop.Func.
func (v Verifier) Run(ctx context.Context, env loop.Env) error {
	l := &lookups{env: env, resolver: v.Resolver, slots: fair.NewSlots(maxLookups, 1)}
	return loop.Supervise(ctx, env, l.round, state.Domains)
}

type lookups struct {
	env      loop.Env
	resolver Resolver
	slots    *fair.Slots

	mu      sync.Mutex
	history map[string]backoff // by id of a claim; a new leader looks each one up again
}

type backoff struct{ began, last time.Time }

// due is the time of a claim's next lookup. An empty Reason asks for a prompt one.
func (b backoff) due(d cluster.Domain) time.Time {
	if d.Reason == "" {
		return b.last.Add(promptPause)
	}
	return b.last.Add(min(max(b.last.Sub(b.began)/10, shortestPause), longestPause))
}

// round keeps one worker for each tenant with claims that are due.
func (l *lookups) round(_ context.Context, workers *loop.Workers) (next time.Time, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, history, due := time.Now(), map[string]backoff{}, map[string][]string{}
	for d := range state.Domains.All(l.env.Store.Latest()) {
		if !d.Pending {
			continue
		}
		b, known := l.history[d.ID]
		if !known {
			b = backoff{d.Created, d.Created}
		}
		history[d.ID] = b
		if at := b.due(d); !at.After(now) {
			due[d.Tenant] = append(due[d.Tenant], d.ID)
		} else if next.IsZero() || at.Before(next) {
			next = at
		}
	}
	l.history = history
	for tenant, ids := range due {
		workers.Keep(tenant, func(ctx context.Context) error {
			for _, id := range ids {
				if err := l.verify(ctx, id); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return next, nil
}

func (l *lookups) verify(ctx context.Context, id string) error {
	d, err := state.Domains.Get(l.env.Store.Latest(), id)
	if err != nil || !d.Pending {
		return nil
	}
	release, err := l.slots.Acquire(ctx, d.Tenant)
	if err != nil {
		return err
	}
	reason := l.lookUp(ctx, d)
	release()
	if reason == "" || reason != d.Reason {
		_, err = l.env.Store.Update(ctx, func(tx store.Tx) error { return record(tx, id, reason) })
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	b := backoff{began: l.history[id].began, last: time.Now()}
	if d.Reason == "" {
		b.began = b.last
	}
	l.history[id] = b
	return err
}

// lookUp returns why a claim is not verified, or "" if it is. It never quotes the answer, because
// the controller's resolver may know names that tenants must not read.
func (l *lookups) lookUp(ctx context.Context, d cluster.Domain) (reason string) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	values, err := l.resolver.LookupTXT(ctx, d.Record()+".") // the dot excludes search domains
	switch {
	case slices.ContainsFunc(values, func(value string) bool { return strings.TrimSpace(value) == d.Token }):
		return ""
	case len(values) > 0:
		return fmt.Sprintf("the TXT record %s has another value; add one with the value %s", d.Record(), d.Token)
	case err == nil || isNotFound(err):
		return missingRecord(d)
	}
	return "the DNS lookup has failed, and is repeated; check the domain's name servers, and " + missingRecord(d)
}

func isNotFound(err error) bool {
	failure, ok := errors.AsType[*net.DNSError](err)
	return ok && failure.IsNotFound
}

// record stores the result of a lookup. An empty reason means that the claim is verified.
func record(tx store.Tx, id, reason string) error {
	d, err := state.Domains.Get(tx, id)
	if err != nil || !d.Pending {
		return nil
	}
	if reason == "" && isContested(tx, d) {
		reason = needsOperator
	}
	switch reason {
	case "":
		return errors.Join(activate(tx, &d, "is active, because its TXT record was found"), state.Domains.Put(tx, d))
	case d.Reason:
		return nil
	}
	d.Reason = reason
	return state.Domains.Put(tx, d)
}
