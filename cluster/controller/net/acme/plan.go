package acme

import (
	"cmp"
	"maps"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/sorting"
)

const (
	// keptPerTenant bounds a tenant's certificates that no route needs.
	keptPerTenant = 200
	// recordGrace is how long a missing address record delays the first order from a CA that may
	// see other DNS servers than the controller does.
	recordGrace = time.Minute
)

// steps are the result of plan.
type steps struct {
	put        []cluster.HostCertificate
	drop       []string // names of certificates
	putOrders  []state.ACMEOrder
	dropOrders []string           // ids
	account    *state.ACMEAccount // to write

	start    []start
	proceed  []string            // ids of the running orders that are still useful
	sweep    []state.ACMEOrder   // ended orders whose TXT records remain
	register bool                // create the account, or update its contact
	ask      []string            // certificates whose renewal information is due
	lookUp   map[string][]string // hosts to resolve, by tenant
	watched  map[string]bool     // hosts whose lookups are still needed
	due      time.Time
}

// start is a new order, still without an id.
type start struct {
	order state.ACMEOrder
	dns   bool // DNS-01 rather than HTTP-01
}

// status is what a route says about its certificate.
type status struct {
	cause   cluster.Cause
	reason  string
	retryAt time.Time
}

type planner struct {
	situation
	steps
	digest string
	ledger *ledger
	// busy has the names of the orders that run, or that have a record to remove.
	busy      map[string]bool
	runningOf map[string]int // by tenant
	rows      map[string]*cluster.HostCertificate
}

// plan decides what to write and which work to run. It has no effects.
func plan(s situation) steps {
	p := &planner{
		situation: s,
		steps:     steps{lookUp: map[string][]string{}, watched: map[string]bool{}},
		digest:    digest(s.settings),
		ledger:    newLedger(s),
		busy:      map[string]bool{},
		runningOf: map[string]int{},
		rows:      make(map[string]*cluster.HostCertificate, len(s.wants)),
	}
	p.tendOrders()
	p.tendAccount()
	p.tendUnwanted()
	var ready []candidate
	for name, w := range s.wants {
		if c, ok := p.tendWanted(name, w); ok {
			ready = append(ready, c)
		}
	}
	p.dispatch(ready)
	for name, row := range p.rows {
		if !p.busy[name] {
			row.Challenge = cluster.HTTPChallenge{}
		}
		if before, ok := s.certificates[name]; !ok || differs(before.HostCertificate, *row) {
			p.put = append(p.put, *row)
		}
	}
	sorting.Sort(p.put, func(a, b cluster.HostCertificate) int { return cmp.Compare(a.Name, b.Name) })
	return p.steps
}

// differs compares the fields that plan changes.
func differs(a, b cluster.HostCertificate) bool {
	return a.Tenant != b.Tenant || a.Domain != b.Domain || a.Challenge != b.Challenge ||
		a.Cause != b.Cause || a.Reason != b.Reason || a.Failures != b.Failures || !a.RetryAt.Equal(b.RetryAt)
}

// reached reports whether t has passed. If not, it schedules the next round for t at the latest.
func (p *planner) reached(t time.Time) bool {
	if t.After(p.now) && (p.due.IsZero() || t.Before(p.due)) {
		p.due = t
	}
	return !t.After(p.now)
}

// tendOrders marks abandoned orders as interrupted, cancels those that are no longer useful, and
// deletes those that no longer count against a budget.
func (p *planner) tendOrders() {
	for _, order := range p.orders {
		before := order
		switch {
		case order.Outcome == "" && p.running(order.ID):
			p.busy[order.Name] = true
			p.runningOf[order.Payer]++
			if p.useful(order) {
				p.proceed = append(p.proceed, order.ID)
			}
			continue
		case order.Outcome == "":
			order.Outcome = state.ACMEInterrupted
		}
		if order.Backoff.Settings != p.digest { // so that changing a setting back does not resume the wait
			order.Backoff.Settings = ""
		}
		if order.Record.Name != "" {
			p.busy[order.Name], p.sweep = true, append(p.sweep, order)
		} else if p.reached(p.ledger.keepUntil(order)) {
			p.dropOrders = append(p.dropOrders, order.ID)
			continue
		}
		if order != before {
			p.putOrders = append(p.putOrders, order)
		}
	}
}

// useful reports whether a running order's result can be stored. The loss of its route is no reason
// to cancel it, because the route may return.
func (p *planner) useful(order state.ACMEOrder) bool {
	c, exists := p.certificates[order.Name]
	if w, wanted := p.wants[order.Name]; wanted && w.tenant != order.Payer {
		return false
	}
	return p.active && exists && !c.orphaned && c.Tenant == order.Payer && order.Directory == directory(p.settings)
}

func (p *planner) tendAccount() {
	account := p.situation.account
	if account.Backoff.Settings != "" && account.Backoff.Settings != p.digest {
		account.Backoff.Settings = ""
		p.steps.account = &account
	}
	p.register = p.active && account.Location != "" && p.settings.Email != "" && account.Email != p.settings.Email && !p.paused()
}

// paused reports whether all requests to the CA must wait.
func (p *planner) paused() bool { return p.waits(p.situation.account.Backoff) }

func (p *planner) waits(b state.ACMEBackoff) bool { return binds(b, p.digest) && !p.reached(b.RetryAt) }

// tendUnwanted keeps a certificate without a route until it expires.
func (p *planner) tendUnwanted() {
	kept := map[string][]cluster.HostCertificate{}
	for name, c := range p.certificates {
		switch _, wanted := p.wants[name]; {
		case wanted:
		case !c.orphaned && p.busy[name]:
		case c.orphaned || c.Chain == "" || p.reached(c.NotAfter):
			p.drop = append(p.drop, name)
		default:
			kept[c.Tenant] = append(kept[c.Tenant], c.HostCertificate)
		}
	}
	for rows := range maps.Values(kept) {
		if len(rows) > keptPerTenant {
			sorting.Sort(rows, func(a, b cluster.HostCertificate) int {
				return cmp.Or(b.NotAfter.Compare(a.NotAfter), cmp.Compare(a.Name, b.Name))
			})
		}
		for n, row := range rows {
			if n >= keptPerTenant && p.active { // while the ingress is disabled, all rows seem unwanted
				p.drop = append(p.drop, row.Name)
			} else if row.Cause != "" || row.Challenge.Token != "" {
				p.rows[row.Name] = &row
				p.show(&row, status{})
			}
		}
	}
}

// tendWanted updates the row of a wanted certificate. It returns a candidate if the certificate
// needs an order, and only the budgets can delay that.
func (p *planner) tendWanted(name string, w want) (_ candidate, ready bool) {
	c, exists := p.certificates[name]
	if !exists || c.Tenant != w.tenant {
		c = certificate{HostCertificate: cluster.HostCertificate{Name: name, Tenant: w.tenant, Created: p.now}}
	}
	serves, current := c.Chain != "" && !c.unreadable, c.Directory == directory(p.settings)
	needed := !serves || !current || p.reached(c.RenewAt)
	if !needed && !c.AskAt.IsZero() && p.reached(c.AskAt) && !p.paused() {
		p.ask = append(p.ask, name)
	}
	if !needed && c.Domain == w.domain && c.Cause == "" && c.Challenge.Token == "" {
		return candidate{}, false
	}
	row := new(c.HostCertificate)
	row.Domain, p.rows[name] = w.domain, row
	if !needed {
		p.show(row, status{})
		return candidate{}, false
	}

	last := p.ledger.latest[orderKey{name, w.tenant}]
	next := candidate{row: row, serves: serves, renewal: c.Chain != "" && current, backoff: last.Backoff}
	next.first = c.Chain != "" && (c.unreadable || p.reached(c.RenewAt))
	next.urgent = serves && last.Backoff.Failures == 0 && p.reached(c.NotAfter.Add(-urgency))
	found, recently := p.lookups[name], p.now.Add(-time.Hour)
	arrived := last.Elsewhere && last.Outcome == state.ACMEFailed && found.points // a new leader has not seen the change
	next.elsewhere, next.arrived, next.moved = found.elsewhere(), arrived || found.points && found.arrived.After(recently), found.moved.After(recently)
	next.repointed = arrived || found.arrived.After(last.Time) || found.moved.After(last.Time)
	row.Failures = last.Backoff.Failures
	if obstacle, blocked := p.obstacle(next, last.Time); blocked {
		p.show(row, obstacle)
		return candidate{}, false
	}
	// Alternate the challenge type after each failure, because the CA may resolve other addresses.
	next.dns = isWildcard(name) || p.settings.DNSHook && w.granted && p.lookups[name].private == (row.Failures%2 == 0)
	return next, true
}

// obstacle says why a needed order cannot start, apart from the budgets. tried is the time of the
// previous one.
func (p *planner) obstacle(c candidate, tried time.Time) (_ status, blocked bool) {
	name, pause := c.row.Name, p.situation.account.Backoff
	found, known := p.lookups[name]
	p.watched[name] = true
	switch {
	case p.busy[name]:
		return p.progress(c), true
	case isWildcard(name) && !p.settings.DNSHook:
		return status{cause: cluster.CauseCertificate, reason: noHookReason}, true
	case !p.working:
		return status{cause: cluster.CauseNoIngress, reason: noNodeReason}, true
	case p.paused():
		return status{pause.Cause, pause.Reason, pause.RetryAt}, true
	}
	if !isWildcard(name) {
		if p.reached(found.next) {
			p.lookUp[c.row.Tenant] = append(p.lookUp[c.row.Tenant], name)
		}
		switch {
		case !known && c.row.Cause != "": // a new leader keeps the stored status until its first lookup
			return status{c.row.Cause, c.row.Reason, c.row.RetryAt}, true
		case !known:
			return p.progress(c), true
		case found.resolves:
		case found.missing && directory(p.settings) == cluster.DefaultACMEDirectory,
			c.row.Chain == "" && tried.IsZero() && !p.reached(found.since.Add(recordGrace)):
			return status{cause: cluster.CauseNoRecord, reason: noRecordReason(found, p.addresses)}, true
		}
	}
	// Pointing the name at the ingress is the usual remedy, and should not have to wait for a day.
	if (!c.repointed || c.backoff.Demanded) && p.waits(c.backoff) {
		return status{c.backoff.Cause, c.backoff.Reason, c.backoff.RetryAt}, true
	}
	return status{}, false
}

// progress is the status of an order that runs, or is about to. A failure stays visible until an
// order succeeds.
func (p *planner) progress(c candidate) status {
	for _, b := range []state.ACMEBackoff{p.situation.account.Backoff, c.backoff} {
		if b.Cause != "" && b.Settings == p.digest {
			return status{cause: b.Cause, reason: b.Reason}
		}
	}
	if c.serves {
		return status{}
	}
	return status{cause: cluster.CauseOrdering, reason: orderingReason}
}

func (p *planner) show(row *cluster.HostCertificate, s status) {
	if s.cause == "" {
		row.Since, row.Failures = time.Time{}, 0
	} else if s.cause != row.Cause {
		row.Since = p.now
	}
	row.Cause, row.Reason, row.RetryAt = s.cause, s.reason, s.retryAt
}
