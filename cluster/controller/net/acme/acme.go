// Package acme is the leader's loop that orders and renews the certificates of the ingress (RFC
// 8555). Start reading at [Config.Run] and plan.
//
// An order is stored before the CA is contacted, so budgets and backoff survive a change of the
// leader. An order that was interrupted is repeated from its start. A certificate is replaced only
// by one that matches its key and its names. Reasons and tenants' events never quote the ingress's
// settings or the hook's output: those go into events for operators.
package acme

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/google/uuid"
	"golang.org/x/net/http/httpproxy"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Config holds the loop's settings from the leader's cluster file.
type Config struct {
	DNSHook      string   // ingress.dns_hook of the cluster file
	WebHost      string   // canonical host of the web UI, which no tenant can use
	WebElsewhere bool     // the ingress does not serve that host
	Resolver     Resolver // nil is the machine's

	// NameServer returns a resolver that asks only the server at an address; nil uses its port 53.
	NameServer func(netip.Addr) Resolver

	Proxy httpproxy.Config // for the CA and the hook
}

// Resolver looks names up, as net.Resolver does.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupTXT(ctx context.Context, name string) ([]string, error)
	LookupCNAME(ctx context.Context, name string) (string, error)
	LookupNS(ctx context.Context, name string) ([]*net.NS, error)
}

// writesPerRound keeps a transaction within the store's limits, also if every row has a long chain.
const writesPerRound = 48

// manager is the loop of one term.
type manager struct {
	Config
	env loop.Env

	mu      sync.Mutex
	running map[string]*attempt // by the order's id
	lookups map[string]lookup   // by host
}

// Run is a [loop.Func].
func (c Config) Run(ctx context.Context, env loop.Env) error {
	if c.Resolver == nil {
		c.Resolver = net.DefaultResolver
	}
	if c.NameServer == nil {
		c.NameServer = nameServer
	}
	m := &manager{Config: c, env: env, running: map[string]*attempt{}, lookups: map[string]lookup{}}
	// Certificates must not expire because the store is full. The budgets bound what is written.
	return loop.Supervise(store.MakingRoom(ctx), env, m.round,
		state.Ingress, state.IngressNodes, state.Domains, state.Services, state.HostCertificates, state.ACMEAccounts, state.ACMEOrders)
}

func (m *manager) round(ctx context.Context, workers *loop.Workers) (due time.Time, err error) {
	if err := m.publishConfig(ctx); err != nil {
		return due, err
	}
	if view := m.env.Store.Latest(); !m.active(route.Settings(view)) && state.HostCertificates.Len(view)+state.ACMEOrders.Len(view) == 0 {
		return due, nil
	}
	// Copied before the rows are read: an attempt that is missing here has written its result.
	m.mu.Lock()
	running, lookups := maps.Clone(m.running), maps.Clone(m.lookups)
	m.mu.Unlock()

	var s situation
	var next steps
	var started []*attempt
	var took time.Duration
	_, err = m.env.Store.Update(ctx, func(tx store.Tx) (err error) {
		s = m.read(tx, time.Now().UTC())
		s.lookups, s.running = lookups, func(id string) bool { return running[id] != nil }
		next = plan(s)
		took = time.Since(s.now)
		started, err = m.apply(tx, s, &next)
		return err
	})
	if err != nil {
		return due, err
	}

	m.mu.Lock()
	maps.DeleteFunc(m.lookups, func(host string, _ lookup) bool { return !next.watched[host] })
	for _, a := range started {
		m.running[a.order.ID] = a
		workers.Keep(a.order.ID, a.run)
	}
	m.mu.Unlock()
	for _, id := range next.proceed {
		workers.Keep(id, running[id].run)
	}
	for _, order := range next.sweep {
		workers.Keep("sweep/"+order.ID, func(ctx context.Context) error { return m.removeRecord(ctx, order.ID) })
	}
	for tenant, hosts := range next.lookUp {
		workers.Keep("lookup/"+tenant, func(ctx context.Context) error { return m.lookUp(ctx, hosts, s.addresses) })
	}
	if next.register {
		workers.Keep("account/"+digest(s.settings), func(ctx context.Context) error { return m.register(ctx, s.settings) })
	}
	if len(next.ask) > 0 {
		workers.Keep("ask", func(ctx context.Context) error { return m.askAll(ctx, s.settings, next.ask) })
	}
	// Any change of a service causes a round, so rounds may take only a fifth of a processor.
	loop.Sleep(ctx, min(4*took, time.Second))
	return next.due, nil
}

// active reports whether certificates may be ordered.
func (m *manager) active(settings cluster.Ingress) bool {
	return settings.Enabled() && settings.AcceptedTerms && m.env.Keys != nil
}

// publishConfig copies the cluster file's part of the settings into their row.
func (m *manager) publishConfig(ctx context.Context) error {
	hook := m.DNSHook != ""
	if settings := route.Settings(m.env.Store.Latest()); settings.DNSHook == hook && settings.WebHost == m.WebHost && settings.WebElsewhere == m.WebElsewhere {
		return nil
	}
	return m.update(ctx, func(tx store.Tx) error {
		settings := route.Settings(tx)
		if err := route.AnnounceWebHost(tx, m.WebHost); err != nil {
			return err
		}
		settings.DNSHook, settings.WebHost, settings.WebElsewhere = hook, m.WebHost, m.WebElsewhere
		return state.Ingress.Put(tx, settings)
	})
}

// apply writes as much of a plan as one transaction allows. The commit causes the next round, which
// plans the rest. Orders come last, because they need their certificates' rows.
func (m *manager) apply(tx store.Tx, s situation, next *steps) (started []*attempt, err error) {
	write := func(do func() error) {
		if err == nil && tx.Operations() < writesPerRound {
			err = do()
		}
	}
	if next.account != nil {
		write(func() error { return state.ACMEAccounts.Put(tx, *next.account) })
	}
	for _, id := range next.dropOrders {
		write(func() error { return state.ACMEOrders.Delete(tx, id) })
	}
	for _, order := range next.putOrders {
		write(func() error { return state.ACMEOrders.Put(tx, order) })
	}
	for _, name := range next.drop {
		write(func() error { return state.HostCertificates.Delete(tx, name) })
	}
	for _, c := range next.put {
		write(func() error { return putCertificate(tx, c) })
	}
	for _, start := range next.start {
		write(func() error {
			start.order.ID = uuid.NewString()
			started = append(started, &attempt{manager: m, start: start, settings: s.settings, addresses: s.addresses})
			return state.ACMEOrders.Put(tx, start.order)
		})
	}
	return started, err
}

// putCertificate stores a row. It emits the event for a renewal that a missing address record
// blocks, because no order is started that would emit it.
func putCertificate(tx store.Tx, c cluster.HostCertificate) error {
	if before, _ := state.HostCertificates.Get(tx, c.Name); c.Chain != "" && c.Cause == cluster.CauseNoRecord && before.Cause != c.Cause {
		if err := state.PutEvent(tx, failedEvent(c, c.Reason)); err != nil {
			return err
		}
	}
	return state.HostCertificates.Put(tx, c)
}

func (m *manager) update(ctx context.Context, write func(store.Tx) error) error {
	_, err := m.env.Store.Update(ctx, write)
	return err
}

// scaled multiplies a deadline by time_scale. Backoff and budgets are not scaled, because the CA's
// rate limits use real time.
func (m *manager) scaled(d time.Duration) time.Duration {
	return time.Duration(float64(d) * cmp.Or(m.env.TimeScale, 1))
}
