package route

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/google/uuid"
	"golang.org/x/net/publicsuffix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// domainsClaim is written by every transaction that activates a domain, so that two concurrent ones
// conflict.
const domainsClaim = "domains"

// needsOperator is the reason for a claim that overlaps another tenant's domain.
const needsOperator = "it overlaps a domain that this tenant does not have; ask an operator to grant it"

// DomainRef returns a domain's id or name as it is stored.
func DomainRef(ref string) string {
	name, _ := cluster.CanonicalHost(ref)
	return cmp.Or(name, ref)
}

// Claim records that a tenant wants a domain, which stays pending until [Verifier] finds its TXT
// record. Claiming it again asks for a prompt lookup.
func (m Manager) Claim(ctx context.Context, tenant, name string, wildcard bool) (cluster.Domain, error) {
	return m.changeDomain(ctx, tenant, name, func(tx store.Tx, d *cluster.Domain, exists bool) error {
		switch suffix, _ := publicsuffix.PublicSuffix(d.Name); {
		case wildcard:
			return fmt.Errorf("%w: only an operator can grant a wildcard; claim the domain without it", cluster.ErrPermission)
		case exists && !d.Pending:
			return nil
		case suffix == d.Name:
			return fmt.Errorf("%w: it is a public suffix; claim the name that you have registered below it", cluster.ErrInvalid)
		case len(d.Record()) > 253:
			return fmt.Errorf("%w: it is too long to have a TXT record below it; claim a domain above it", cluster.ErrInvalid)
		case isContested(tx, *d):
			return state.Conflictf(needsOperator)
		case exists:
			d.Reason = ""
			return state.Domains.Put(tx, *d)
		}
		d.Pending, d.Token = true, strings.ToLower(rand.Text())
		d.Reason = missingRecord(*d)
		return state.Domains.Add(tx, *d)
	})
}

// Grant gives a tenant a domain without verification, and replaces the tenant's claim. The domain
// may be above or below another tenant's, but must not take over one of that tenant's routes.
func (m Manager) Grant(ctx context.Context, tenant, name string, wildcard bool) (cluster.Domain, error) {
	return m.changeDomain(ctx, tenant, name, func(tx store.Tx, d *cluster.Domain, exists bool) error {
		if wildcard && !Settings(tx).DNSHook {
			return state.Conflictf("a wildcard certificate needs DNS-01; set ingress.dns_hook in the cluster file, and restart the controllers")
		}
		if owner, owned := Owner(tx, d.Name); owned && owner.Tenant != tenant {
			if owner.Name == d.Name {
				return state.Conflictf("another tenant has it; delete it there first (`ciao --admin list domains` shows where)")
			}
			if n := routesBelow(tx, owner, d.Name); n > 0 {
				return state.Conflictf("it would end routes of another tenant (%d in all); remove those first (`ciao --admin list routes` shows them)", n)
			}
		}
		save := state.Domains.Add
		if exists {
			save = state.Domains.Update
		}
		if d.Token, d.Wildcard = "", d.Wildcard || wildcard; exists && !d.Pending {
			return save(tx, *d)
		}
		return errors.Join(activate(tx, d, "was granted by an operator"), save(tx, *d))
	})
}

// changeDomain runs change in a transaction, on the tenant's domain with a name, or on a new one.
func (m Manager) changeDomain(ctx context.Context, tenant, typed string, change func(tx store.Tx, d *cluster.Domain, exists bool) error) (d cluster.Domain, err error) {
	name, err := cluster.CanonicalHost(typed)
	switch {
	case strings.HasPrefix(typed, "*."):
		err = errors.New("is a wildcard; leave out the *, because a domain covers all names below it")
	case cluster.ValidID(name):
		err = errors.New("looks like an id; use a DNS name such as example.org")
	}
	if err != nil {
		var problems cluster.Problems
		problems.Add("name", "%.100q %v", typed, err)
		return d, problems.Err()
	}
	err = m.Controller.Transact(ctx, tenant, func(tx store.Tx) error {
		var missing error
		if d, missing = state.Domains.Find(tx, tenant, name); missing != nil {
			d = cluster.Domain{ID: uuid.NewString(), Name: name, Tenant: tenant, Created: time.Now().UTC()}
		}
		return cluster.Wrap(change(tx, &d, missing == nil), "domain %q", name)
	})
	return d, err
}

// activate marks a domain as active. The caller stores it.
func activate(tx store.Tx, d *cluster.Domain, how string) error {
	d.Pending, d.Reason = false, ""
	event := cluster.Event{Severity: cluster.Info, Tenant: d.Tenant, Reason: "DomainActive", Message: fmt.Sprintf("Domain %s %s.", d.Name, how)}
	return errors.Join(state.Claims.Put(tx, state.Claim{Key: domainsClaim, Owner: d.Tenant}), state.PutEvent(tx, event))
}

// isContested reports whether a claim is for the web UI's host, or lies above, at or below an
// active domain of another tenant.
func isContested(r store.Reader, claim cluster.Domain) bool {
	for d := range state.Domains.All(r) {
		if !d.Pending && d.Tenant != claim.Tenant && (cluster.InDomain(d.Name, claim.Name) || cluster.InDomain(claim.Name, d.Name)) {
			return true
		}
	}
	return claim.Name == Settings(r).WebHost
}

// routesBelow counts the routes that depend on a domain, and are at or below a name.
func routesBelow(r store.Reader, d cluster.Domain, name string) (n int) {
	for _, route := range Of(r, d.Tenant) {
		if route.Domain.ID == d.ID && cluster.InDomain(route.Host, name) {
			n++
		}
	}
	return n
}

// Dependents counts the routes of a scope by the id of their domain.
func Dependents(r store.Reader, scope string) map[string]int {
	counts := map[string]int{}
	for _, route := range Of(r, scope) {
		counts[route.Domain.ID]++
	}
	return counts
}

func missingRecord(d cluster.Domain) string {
	return fmt.Sprintf("create the TXT record %s with the value %s", d.Record(), d.Token)
}
