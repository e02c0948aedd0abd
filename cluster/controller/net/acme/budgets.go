package acme

import (
	"fmt"
	"slices"
	"time"

	"golang.org/x/net/publicsuffix"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// The budgets, which stay within the rate limits of Let's Encrypt.
const (
	clusterOrders = 200 // in clusterWindow
	clusterWindow = 3 * time.Hour
	tenantOrders  = 10 // in an hour
	domainNames   = 40 // new names below a registered domain, in a week
	// In an hour. One is kept back while the host points elsewhere, and one more is allowed after a
	// change of the settings, or when it begins to point to the ingress.
	hostFailures = 4
	// switchOrders are a tenant's further orders in an hour, for hosts whose addresses have just
	// changed. Half of them are kept for those that now point to the ingress.
	switchOrders = 20
)

// urgency is the remaining life below which a renewal that has not failed needs only the cluster's
// budget. A tenant's budget therefore never causes an expiry, however short-lived the certificates
// are.
const urgency = day

// Backoff after failures.
const (
	firstPause          = time.Minute
	longestHostPause    = day
	longestAccountPause = 15 * time.Minute
	longestDemand       = week + day // of a Retry-After
)

type scope int

const (
	ofCluster scope = iota
	ofTenant
	ofHost
	ofDomain // all tenants below a registered domain
	ofShare  // one of them
	ofSwitch
)

func (s scope) window() time.Duration {
	return [...]time.Duration{ofCluster: clusterWindow, ofTenant: time.Hour, ofHost: time.Hour, ofDomain: week, ofShare: week, ofSwitch: time.Hour}[s]
}

type budgetKey struct {
	scope        scope
	tenant, name string
}

// budget allows limit orders in any window of its scope.
type budget struct {
	budgetKey
	limit int
}

func clusterBudget() budget { return budget{budgetKey{scope: ofCluster}, clusterOrders} }

func (b budget) reason() string {
	const own = "wait, or serve your own with `certificate: SECRET`"
	switch b.scope {
	case ofCluster:
		return "the cluster has ordered as many certificates as it may in three hours; " + own
	case ofTenant:
		return fmt.Sprintf("a tenant may order %d certificates an hour, failed orders included; %s", tenantOrders, own)
	case ofHost:
		return "too many orders for this name have failed within an hour; " + own
	case ofShare:
		return fmt.Sprintf("this tenant may order %d new certificates a week below %s; wait, or ask an operator for a wildcard domain", b.limit, b.name)
	}
	return fmt.Sprintf("the cluster may order %d new certificates a week below %s; wait, or ask an operator for a wildcard domain", b.limit, b.name)
}

type orderKey struct{ name, tenant string }

// ledger sums up the orders from the current CA.
type ledger struct {
	situation
	digest   string
	spent    map[budgetKey][]time.Time // within the window, oldest first
	newNames map[orderKey]bool         // those that count against their registered domain
	latest   map[orderKey]state.ACMEOrder
	served   map[string]time.Time // a tenant's latest order
}

func newLedger(s situation) *ledger {
	l := &ledger{
		situation: s,
		digest:    digest(s.settings),
		spent:     map[budgetKey][]time.Time{},
		newNames:  map[orderKey]bool{},
		latest:    make(map[orderKey]state.ACMEOrder, len(s.orders)),
		served:    map[string]time.Time{},
	}
	for _, order := range s.orders {
		if order.Directory == directory(s.settings) {
			l.book(order)
		}
	}
	return l
}

func (l *ledger) book(order state.ACMEOrder) {
	within := func(s scope) bool { return order.Time.Add(s.window()).After(l.now) }
	spend := func(key budgetKey) {
		if within(key.scope) {
			l.spent[key] = append(l.spent[key], order.Time)
		}
	}
	key := orderKey{order.Name, order.Payer}
	l.latest[key], l.served[order.Payer] = order, order.Time
	spend(budgetKey{scope: ofCluster})
	switch {
	case order.Switched:
		spend(budgetKey{scope: ofSwitch, tenant: order.Payer})
	// Where every renewal is urgent, counting them would leave the tenant nothing for new hosts.
	case order.Outcome == state.ACMEFailed || !order.Renewal || !l.shortLived(order.Name):
		spend(budgetKey{scope: ofTenant, tenant: order.Payer})
	}
	if order.Outcome != state.ACMEIssued {
		spend(budgetKey{scope: ofHost, name: order.Name})
	}
	if addsName(order) && within(ofDomain) && !l.newNames[key] {
		l.newNames[key] = true
		registered := registeredDomain(order.Name)
		spend(budgetKey{scope: ofDomain, name: registered})
		spend(budgetKey{scope: ofShare, tenant: order.Payer, name: registered})
	}
}

// shortLived reports whether a certificate is already urgent when its renewal becomes due.
func (l *ledger) shortLived(name string) bool {
	c := l.certificates[name]
	return c.Chain != "" && c.NotAfter.Sub(c.NotBefore) <= 3*urgency
}

// addsName reports whether the CA may have issued a new name, as it may for an interrupted order.
func addsName(order state.ACMEOrder) bool { return !order.Renewal && order.Outcome != state.ACMEFailed }

// switches reports whether the budget for changes of DNS pays for an order.
func (l *ledger) switches(c candidate) bool {
	limit := 0
	if c.arrived {
		limit = switchOrders
	} else if c.moved {
		limit = switchOrders / 2
	}
	return !l.exhausted(budget{budgetKey{scope: ofSwitch, tenant: c.row.Tenant}, limit})
}

// ownBudgets returns the budgets of an order, except for the cluster's.
func (l *ledger) ownBudgets(c candidate) []budget {
	name, tenant := c.row.Name, c.row.Tenant
	budgets := append(make([]budget, 0, 5), budget{budgetKey{scope: ofHost, name: name}, hostFailures})
	own := budget{budgetKey{scope: ofTenant, tenant: tenant}, tenantOrders}
	switch failed := c.backoff.Failures > 0; {
	case c.arrived, failed && c.backoff.Settings != l.digest:
		budgets[0].limit++
	case failed && c.elsewhere && !c.moved && !c.renewal: // it probably fails again, until DNS is switched
		budgets[0].limit--
		own.limit /= 2
	}
	if c.urgent {
		return budgets
	}
	if !l.switches(c) {
		budgets = append(budgets, own)
	}
	// Tenants must not be able to keep the web UI from getting its one certificate.
	if c.renewal || tenant == "" || l.newNames[orderKey{name, tenant}] {
		return budgets
	}
	registered := registeredDomain(name)
	holders := l.holders(registered)
	sharers := len(holders)
	if !slices.Contains(holders, tenant) { // its domain is a public suffix, such as internal
		sharers++
	}
	return append(budgets,
		budget{budgetKey{scope: ofShare, tenant: tenant, name: registered}, max(1, domainNames/sharers)},
		budget{budgetKey{scope: ofDomain, name: registered}, domainNames})
}

func (l *ledger) exhausted(b budget) bool { return len(l.spent[b.budgetKey]) >= b.limit }

// turn estimates when an exhausted budget admits an order, given the number queued ahead of it.
func (l *ledger) turn(b budget, ahead int) time.Time {
	spent := l.spent[b.budgetKey]
	return spent[len(spent)-b.limit+ahead%b.limit].Add(time.Duration(1+ahead/b.limit) * b.scope.window())
}

// keepUntil is when an order stops counting, for budgets and for the backoff of its host.
func (l *ledger) keepUntil(order state.ACMEOrder) time.Time {
	switch {
	case addsName(order):
		return order.Time.Add(week)
	case order.Outcome == state.ACMEFailed && l.latest[orderKey{order.Name, order.Payer}].ID == order.ID:
		return order.Backoff.RetryAt.Add(day)
	}
	return order.Time.Add(clusterWindow)
}

// registeredDomain returns the name one label below the public suffix.
func registeredDomain(name string) string {
	if registered, err := publicsuffix.EffectiveTLDPlusOne(baseName(name)); err == nil {
		return registered
	}
	return baseName(name)
}

// binds reports whether a backoff's RetryAt applies under the settings with this digest.
func binds(b state.ACMEBackoff, digest string) bool { return b.Demanded || b.Settings == digest }

// backOff records a failure. The delay doubles up to longest, unless the CA's Retry-After is
// longer.
func backOff(b state.ACMEBackoff, f failure, digest string, now time.Time, longest time.Duration) state.ACMEBackoff {
	if b.Settings != digest {
		b.Failures = 0
	}
	pause := wait.Backoff(firstPause, longest, b.Failures)
	return state.ACMEBackoff{
		Failures: b.Failures + 1,
		Cause:    f.cause,
		Reason:   f.reason,
		RetryAt:  now.Add(max(pause, min(f.demand, longestDemand))),
		Settings: digest,
		Demanded: f.demand > 0,
	}
}
