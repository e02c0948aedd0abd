package acme

import (
	"cmp"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// Limits on concurrent orders. A tenant whose orders hang holds few of the slots.
const (
	maxRunning          = 32
	maxRunningPerTenant = 2
)

// candidate is an order that waits only for its turn.
type candidate struct {
	row     *cluster.HostCertificate
	backoff state.ACMEBackoff // of the previous order
	serves  bool              // the row has a usable certificate
	renewal bool              // the current CA has issued the name before
	first   bool              // it replaces a certificate that is due or unusable, and goes before new ones
	urgent  bool              // see urgency
	dns     bool
	// as in lookup; the changes count for an hour
	elsewhere, arrived, moved bool
	repointed                 bool // its addresses have changed since the previous order
	place                     int  // among its tenant's candidates
}

// dispatch starts the orders that the budgets allow: renewals first, then round-robin among
// tenants. The others get an estimated start time.
func (p *planner) dispatch(ready []candidate) {
	sorting.Sort(ready, func(a, b candidate) int {
		return cmp.Or(trueFirst(a.first, b.first), cmp.Compare(a.backoff.Failures, b.backoff.Failures),
			a.row.NotAfter.Compare(b.row.NotAfter), a.row.Created.Compare(b.row.Created), cmp.Compare(a.row.Name, b.row.Name))
	})
	type queue struct {
		tenant string
		first  bool
	}
	places := map[queue]int{}
	for n, c := range ready {
		// An order that its own budgets hold back must not cost its tenant a turn.
		q := queue{c.row.Tenant, c.first}
		if ready[n].place = places[q]; !slices.ContainsFunc(p.ledger.ownBudgets(c), p.ledger.exhausted) {
			places[q]++
		}
	}
	sorting.SortStable(ready, func(a, b candidate) int {
		return cmp.Or(trueFirst(a.first, b.first), cmp.Compare(a.place, b.place), p.ledger.served[a.row.Tenant].Compare(p.ledger.served[b.row.Tenant]))
	})

	running, waiting := 0, map[budgetKey]int{}
	for _, count := range p.runningOf {
		running += count
	}
	for _, c := range ready {
		if budgets := append(p.ledger.ownBudgets(c), clusterBudget()); slices.ContainsFunc(budgets, p.ledger.exhausted) {
			p.postpone(c, budgets, waiting)
			continue
		}
		p.show(c.row, p.progress(c))
		switch {
		case p.situation.account.Location == "":
			p.register = true
		case running < maxRunning && p.runningOf[c.row.Tenant] < maxRunningPerTenant:
			running++
			p.runningOf[c.row.Tenant]++
			p.begin(c)
		}
	}
}

func (p *planner) begin(c candidate) {
	order := state.ACMEOrder{Name: c.row.Name, Payer: c.row.Tenant, Directory: directory(p.settings), Renewal: c.renewal, Time: p.now}
	order.Elsewhere, order.Switched = c.elsewhere, p.ledger.switches(c)
	if c.backoff.Settings == p.digest && !(c.repointed && c.arrived) { // otherwise a new series of failures begins
		order.Backoff = c.backoff
		order.Backoff.RetryAt, order.Backoff.Demanded = time.Time{}, false
	}
	p.ledger.book(order)
	p.start = append(p.start, start{order: order, dns: c.dns})
}

// postpone estimates a candidate's turn. waiting counts those before it, for each budget.
func (p *planner) postpone(c candidate, budgets []budget, waiting map[budgetKey]int) {
	var latest budget
	var turn time.Time
	for _, b := range budgets {
		if p.ledger.exhausted(b) {
			p.reached(p.ledger.turn(b, 0))
			if t := p.ledger.turn(b, waiting[b.budgetKey]); t.After(turn) {
				latest, turn = b, t
			}
		}
	}
	waiting[latest.budgetKey]++
	s := p.progress(c)
	if s.cause == "" || s.cause == cluster.CauseOrdering {
		s = status{cause: cluster.CauseBudget, reason: latest.reason()}
	}
	// Every order shifts the queue a little, which is not worth rewriting all its rows.
	if s.retryAt = turn; c.row.Reason == s.reason && c.row.RetryAt.Sub(turn).Abs() < turn.Sub(p.now)/4 {
		s.retryAt = c.row.RetryAt
	}
	p.show(c.row, s)
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}
