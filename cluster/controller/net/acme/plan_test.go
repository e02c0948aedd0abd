package acme

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"testing"
	"time"

	protocol "github.com/mholt/acmez/v3/acme"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// model applies plans to a situation. Its CA answers at once.
type model struct {
	situation
	domains map[string][]string // tenants, by registered domain
	life    time.Duration
	fails   func(name string) bool
	history []state.ACMEOrder
	last    steps
}

func newModel() *model {
	m := &model{domains: map[string][]string{}, life: 90 * day, fails: func(string) bool { return false }}
	m.situation = situation{
		now:          time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC),
		active:       true,
		working:      true,
		wants:        map[string]want{},
		certificates: map[string]certificate{},
		lookups:      map[string]lookup{},
		account:      state.ACMEAccount{Location: "known"},
		holders:      func(name string) []string { return m.domains[name] },
		running:      func(string) bool { return false },
	}
	return m
}

func (m *model) add(tenant, host string) {
	if name := registeredDomain(host); tenant != "" && !slices.Contains(m.domains[name], tenant) {
		m.domains[name] = append(m.domains[name], tenant)
	}
	m.wants[host], m.lookups[host] = want{tenant: tenant, domain: tenant, granted: true}, lookup{resolves: true, points: true, next: m.now.AddDate(9, 0, 0)}
}

func (m *model) addMany(tenant, format string, count int) {
	for n := range count {
		m.add(tenant, fmt.Sprintf(format, n))
	}
}

// settle runs rounds until no order starts, and returns the number of orders.
func (m *model) settle() (count int) {
	for {
		m.last = plan(m.situation)
		m.orders = slices.DeleteFunc(m.orders, func(o state.ACMEOrder) bool { return slices.Contains(m.last.dropOrders, o.ID) })
		for _, order := range m.last.putOrders {
			m.orders[slices.IndexFunc(m.orders, func(o state.ACMEOrder) bool { return o.ID == order.ID })] = order
		}
		for _, name := range m.last.drop {
			delete(m.certificates, name)
		}
		for _, c := range m.last.put {
			m.certificates[c.Name] = certificate{HostCertificate: c}
		}
		if len(m.last.start) == 0 {
			return count
		}
		for _, s := range m.last.start {
			m.finish(s.order)
			count++
		}
	}
}

func (m *model) finish(order state.ACMEOrder) {
	order.ID = strconv.Itoa(len(m.history))
	if m.fails(order.Name) {
		order.Outcome = state.ACMEFailed
		order.Backoff = backOff(order.Backoff, failure{cause: cluster.CauseCA, reason: "no"}, digest(m.settings), m.now, longestHostPause)
	} else {
		order.Outcome, order.Backoff = state.ACMEIssued, state.ACMEBackoff{}
		c := cluster.HostCertificate{Name: order.Name, Tenant: order.Payer, Domain: order.Payer, Chain: order.ID, Directory: order.Directory}
		c.NotBefore, c.NotAfter = m.now, m.now.Add(m.life)
		schedule(&c, false, m.now)
		m.certificates[c.Name] = certificate{HostCertificate: c}
	}
	m.orders, m.history = append(m.orders, order), append(m.history, order)
}

// pass lets time go by, with a round whenever one is due, but at least step apart.
func (m *model) pass(t *testing.T, d, step time.Duration) {
	t.Helper()
	for end := m.now.Add(d); m.now.Before(end); {
		m.settle()
		next := end
		if due := m.last.due; !due.IsZero() {
			next = slices.MinFunc([]time.Time{end, m.now.Add(max(step, due.Sub(m.now)))}, time.Time.Compare)
		}
		m.now = next
		for name := range m.wants {
			if c := m.certificates[name]; c.Chain != "" && m.now.After(c.NotAfter) && c.Failures < 5 {
				t.Fatalf("at %v, this has expired: %+v", m.now, c)
			}
		}
	}
}

// most returns the largest number of orders with the same key in any window. An empty key is none.
func (m *model) most(window time.Duration, key func(state.ACMEOrder) string) (most int) {
	times := map[string][]time.Time{}
	for _, order := range m.history {
		if k := key(order); k != "" {
			times[k] = append(slices.DeleteFunc(times[k], func(t time.Time) bool { return order.Time.Sub(t) >= window }), order.Time)
			most = max(most, len(times[k]))
		}
	}
	return most
}

func (m *model) ordersOf(tenant string) (count int) {
	for _, order := range m.history {
		if order.Payer == tenant {
			count++
		}
	}
	return count
}

// TestAYear has a tenant with 100 routes, and others that share a domain, replace their routes, and
// break them. Orders fail at random, and the CA sometimes asks to renew everything.
func TestAYear(t *testing.T) {
	for seed := range uint64(2) {
		random, m, broken := rand.New(rand.NewPCG(seed, 47)), newModel(), map[string]bool{}
		m.fails = func(name string) bool { return broken[name] || random.IntN(10) == 0 }
		m.addMany("large", "h%d.large.org", 100)
		for n := range 8 {
			m.addMany(fmt.Sprint("t", n), fmt.Sprintf("h%%d.own%d.org", n), 25)
		}
		for n := range 52 {
			tenant := fmt.Sprint("t", random.IntN(8))
			switch random.IntN(10) {
			case 0:
				for name, c := range m.certificates {
					c.RenewAt = m.now
					m.certificates[name] = c
				}
			case 1, 2:
				for name, w := range m.wants {
					if w.tenant == tenant {
						delete(m.wants, name)
					}
				}
			case 3:
				broken[fmt.Sprintf("h%d.own%s.org", random.IntN(25), tenant[1:])] = true
			case 4:
				m.addMany(tenant, fmt.Sprintf("w%d-%%d.%s.shared.co.uk", n, tenant), 45)
			}
			m.pass(t, week, time.Duration(30+random.IntN(60))*time.Minute)
		}

		when := func(counts bool, key string) string { return map[bool]string{true: key}[counts] }
		for name, c := range map[string]struct{ got, limit int }{
			"cluster": {m.most(3*time.Hour, func(state.ACMEOrder) string { return "all" }), 200},
			"tenant":  {m.most(time.Hour, func(o state.ACMEOrder) string { return o.Payer }), 10},
			"domain": {m.most(week, func(o state.ACMEOrder) string {
				return when(!o.Renewal && o.Outcome == state.ACMEIssued, registeredDomain(o.Name))
			}), 40},
		} {
			if c.got != c.limit { // a budget that is never reached is not tested
				t.Errorf("seed %d: the %s's budget is %d, and its peak was %d", seed, name, c.limit, c.got)
			}
		}
		for name, w := range m.wants {
			if c := m.certificates[name]; w.tenant == "large" && !c.NotAfter.After(m.now) {
				t.Errorf("seed %d: no valid certificate: %+v", seed, c)
			}
		}
		m.wants = nil
		if m.pass(t, 100*day, day); len(m.certificates)+len(m.orders) > 0 {
			t.Errorf("seed %d: %d certificates and %d orders remain without routes", seed, len(m.certificates), len(m.orders))
		}
	}
}

func TestShortLivesOutrankTheTenantsBudget(t *testing.T) {
	m := newModel()
	m.life = 3 * time.Hour
	m.addMany("blue", "h.d%d.org", 25)
	m.pass(t, day, 5*time.Minute)
	if m.ordersOf("blue") < 250 {
		t.Errorf("%d orders", m.ordersOf("blue"))
	}
}

func TestRouteSaysWhenItsTurnComes(t *testing.T) {
	m := newModel()
	m.addMany("blue", "h%02d.blue.org", 25)
	m.settle()
	for name, wait := range map[string]time.Duration{"h10.blue.org": time.Hour, "h19.blue.org": time.Hour, "h20.blue.org": 2 * time.Hour} {
		if c := m.certificates[name]; c.Cause != cluster.CauseBudget || c.RetryAt.Sub(m.now) != wait {
			t.Errorf("want a turn in %v; got %+v", wait, c)
		}
	}
	if next := plan(m.situation); len(next.put) > 0 || next.due.Sub(m.now) != time.Hour {
		t.Errorf("an idle round writes %d rows, and is due at %v", len(next.put), next.due)
	}
}

func TestRenewalsFirstThenTenantsInTurn(t *testing.T) {
	m := newModel()
	m.addMany("old", "h%d.old.org", 2)
	m.pass(t, 60*day, time.Hour)
	for range clusterOrders - 5 {
		m.orders = append(m.orders, state.ACMEOrder{Payer: "a", Directory: directory(m.settings), Outcome: state.ACMEIssued, Time: m.now.Add(-2 * time.Hour)})
	}
	for _, tenant := range []string{"a", "b", "c", "d"} {
		m.addMany(tenant, "h%d."+tenant+".org", 5)
	}
	var payers []string
	for _, s := range plan(m.situation).start {
		payers = append(payers, s.order.Payer)
	}
	if want := []string{"old", "old", "b", "c", "d"}; !slices.Equal(payers, want) {
		t.Errorf("orders of %q, want %q", payers, want)
	}
}

func TestTenantsShareARegisteredDomain(t *testing.T) {
	m := newModel()
	m.add("modest", "modest.apps.co.uk")
	m.addMany("greedy", "h%d.greedy.apps.co.uk", 50)
	m.pass(t, 6*day, time.Hour)
	m.addMany("modest", "h%d.modest.apps.co.uk", 30)
	m.add("greedy", "other.co.uk")
	m.pass(t, 5*time.Hour, time.Hour)
	m.add("", "cloud.apps.co.uk")
	if m.settle(); m.ordersOf("greedy") != 21 || m.ordersOf("modest") != 20 || m.ordersOf("") != 1 {
		t.Errorf("orders: %d, %d, and %d for the web UI; want 21, 20 and 1", m.ordersOf("greedy"), m.ordersOf("modest"), m.ordersOf(""))
	}
	includes(t, m.certificates["h9.modest.apps.co.uk"].Reason, "20 new certificates a week below apps.co.uk")
	excludes(t, m.certificates["h9.modest.apps.co.uk"].Reason, "greedy")
}

// Sites are deployed while their names lead to the old server, and DNS is switched at any time.
func TestSwitchOfDNS(t *testing.T) {
	address := func(last byte) []netip.Addr { return []netip.Addr{netip.AddrFrom4([4]byte{203, 0, 113, last})} }
	old, ingress, router := address(1), address(2), address(3)
	for _, c := range []struct {
		name      string
		hosts     int
		to        []netip.Addr
		newLeader bool
	}{{"to the ingress", 20, ingress, false}, {"to its router", 10, router, false}, {"between two leaders", 5, ingress, true}} {
		for _, after := range []time.Duration{time.Minute, 10 * time.Minute, 61 * time.Minute, 3 * day} {
			m := newModel()
			point := func(to []netip.Addr) {
				for host := range m.wants {
					found := m.lookups[host].after(to, nil, ingress, m.now)
					found.next = m.now.AddDate(9, 0, 0)
					m.lookups[host] = found
				}
				m.fails = func(string) bool { return to[0] == old[0] }
			}
			m.addMany("blue", "h%d.blue.org", c.hosts)
			clear(m.lookups)
			point(old)
			if m.pass(t, after, time.Second); c.newLeader {
				clear(m.lookups)
			}
			m.now = m.now.Add(time.Second)
			point(c.to)
			m.settle()
			for host, row := range m.certificates {
				if row.Chain == "" {
					t.Errorf("%s after %s: %s waits: %s", c.name, after, host, row.Reason)
				}
			}
			if most := m.most(time.Hour, func(o state.ACMEOrder) string { return o.Name }); most > 5 {
				t.Errorf("%s after %s: a host had %d orders in an hour", c.name, after, most)
			}
		}
	}
}

func TestBackoff(t *testing.T) {
	const host = "shop.blue.org"
	m := newModel()
	m.fails = func(string) bool { return true }
	m.add("blue", host)
	m.pass(t, 4*day, time.Second)
	var pauses []int
	for n, order := range m.history[1:] {
		pauses = append(pauses, int(order.Time.Sub(m.history[n].Time).Minutes()))
	}
	// The fifth order waits until the first is an hour old.
	if want := []int{1, 2, 4, 53, 16, 32, 64, 128, 256, 512, 1024, 1440, 1440}; !slices.Equal(pauses, want) {
		t.Errorf("pauses of %v minutes, want %v", pauses, want)
	}

	before := m.certificates[host]
	delete(m.wants, host)
	if m.settle(); len(m.certificates) != 0 {
		t.Error("a row without a route or a chain remains")
	}
	m.add("blue", host)
	if m.settle() != 0 || !m.certificates[host].RetryAt.Equal(before.RetryAt) || m.certificates[host].Reason != "no" {
		t.Errorf("adding the route again has reset %+v to %+v", before, m.certificates[host])
	}

	ingress := []netip.Addr{netip.MustParseAddr("203.0.113.10")}
	m.lookups[host] = lookup{since: m.now}.after(ingress, nil, ingress, m.now)
	if count := m.settle(); count != 1 {
		t.Errorf("%d orders after the name was pointed to the ingress", count)
	}

	m.settings.Nodes = []string{"other"}
	m.active = false
	clear(m.wants)
	m.settle()
	m.settings.Nodes, m.active = nil, true
	m.add("blue", host)
	if m.settle() != 1 || m.certificates[host].RetryAt.Sub(m.now) != time.Minute {
		t.Errorf("after the settings were changed and restored: %+v", m.certificates[host])
	}

	m.orders[len(m.orders)-1].Backoff.Demanded = true
	if m.settings.Email = "new@blue.org"; m.settle() != 0 {
		t.Error("new settings have overridden Retry-After")
	}
}

func TestWhenAndHowToOrder(t *testing.T) {
	const host = "shop.blue.org"
	notFound, timeout := &net.DNSError{IsNotFound: true}, &net.DNSError{IsTimeout: true}
	answer := func(m *model, age time.Duration, err error, addresses ...string) {
		var parsed []netip.Addr
		for _, text := range addresses {
			parsed = append(parsed, netip.MustParseAddr(text))
		}
		m.lookups[host] = lookup{since: m.now.Add(-age)}.after(parsed, err, nil, m.now)
	}
	private := func(m *model) { m.settings.ACMEDirectory = "https://ca.internal" }
	hook := func(m *model) { m.settings.DNSHook = true }
	for name, c := range map[string]struct {
		arrange func(*model)
		want    string
	}{
		"not yet looked up":       {func(m *model) { delete(m.lookups, host) }, "ordering"},
		"no working node":         {func(m *model) { m.working = false }, "no-ingress"},
		"no record":               {func(m *model) { answer(m, day, notFound) }, "no-record"},
		"no answer yet":           {func(m *model) { answer(m, time.Second, timeout) }, "no-record"},
		"never an answer":         {func(m *model) { answer(m, time.Minute, timeout) }, "http"},
		"private CA, no record":   {func(m *model) { private(m); answer(m, time.Second, notFound) }, "no-record"},
		"private CA, still none":  {func(m *model) { private(m); answer(m, time.Minute, notFound) }, "http"},
		"private address":         {func(m *model) { answer(m, 0, nil, "10.0.0.1") }, "http"},
		"hook, private addresses": {func(m *model) { hook(m); answer(m, 0, nil, "10.0.0.1", "::ffff:100.64.0.1", "fd00::1") }, "dns"},
		"hook, a public address":  {func(m *model) { hook(m); answer(m, 0, nil, "10.0.0.1", "203.0.113.10") }, "http"},
		"hook, a claimed domain": {func(m *model) {
			hook(m)
			answer(m, 0, nil, "10.0.0.1")
			m.wants[host] = want{tenant: "blue"}
		}, "http"},
		"hook, HTTP-01 has failed": {func(m *model) {
			hook(m)
			m.fails = func(string) bool { return true }
			m.settle()
			m.now = m.now.Add(time.Minute)
		}, "dns"},
	} {
		m := newModel()
		m.add("blue", host)
		c.arrange(m)
		next := plan(m.situation)
		got := string(next.put[0].Cause)
		if len(next.start) == 1 {
			got = map[bool]string{true: "dns", false: "http"}[next.start[0].dns]
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestCertificatesWithoutRoutes(t *testing.T) {
	m := newModel()
	for n := range keptPerTenant + 1 {
		c := cluster.HostCertificate{Name: strconv.Itoa(n), Tenant: "blue", Chain: "chain", NotAfter: m.now.Add(time.Duration(n+1) * time.Hour)}
		c.Challenge.Token = "left by a killed leader"
		m.certificates[c.Name] = certificate{HostCertificate: c}
	}
	m.active = false
	if m.settle(); len(m.certificates) != keptPerTenant+1 || m.certificates["7"].Challenge.Token != "" {
		t.Errorf("while disabled: %d certificates, such as %+v", len(m.certificates), m.certificates["7"])
	}
	m.active = true
	if m.settle() != 0 || !slices.Equal(m.last.drop, []string{"0"}) {
		t.Errorf("orders %+v, dropped %q; want only the first to expire dropped", m.history, m.last.drop)
	}
}

func TestLateSuggestionLeavesTimeForRetries(t *testing.T) {
	now := time.Now()
	c := cluster.HostCertificate{NotBefore: now, NotAfter: now.Add(100 * day)}
	var info protocol.RenewalInfo
	info.SuggestedWindow.Start, info.SuggestedWindow.End, info.RetryAfter = now.Add(99*day), now.Add(101*day), new(now.Add(365*day))
	if reschedule(&c, info, now); c.RenewAt.Sub(now) != 75*day || c.AskAt.Sub(now) != day {
		t.Errorf("renewal in %v, next request in %v", c.RenewAt.Sub(now), c.AskAt.Sub(now))
	}
}
