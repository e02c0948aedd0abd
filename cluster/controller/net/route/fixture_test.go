package route

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

const (
	blueID  = "11111111-1111-4111-8111-111111111111"
	greenID = "22222222-2222-4222-8222-222222222222"
)

// fixture is a store with two tenants and the nodes a and b. It stands in for the controller, the
// vault and the DNS. Its clock is synctest's.
type fixture struct {
	*testing.T
	db      *store.DB
	site    state.Site
	manager Manager
	// overtake runs once, between the reads and the commit of the next transaction.
	overtake func()

	mu      sync.Mutex
	records map[string][]string // TXT values or addresses, by name
	asked   []string
}

func withFixture(t *testing.T, story func(f *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		db := looptest.Open(t)
		f := &fixture{T: t, db: db, records: map[string][]string{}}
		f.manager = Manager{Controller: f, CheckAddress: func(store.Reader, netip.Addr) error { return nil }}
		f.must(func(tx store.Tx) (err error) {
			for id, name := range map[string]string{blueID: "blue", greenID: "green"} {
				tenant := cluster.Tenant{ID: id, Name: name, SubnetBits: 29, Quota: cluster.DefaultQuota()}
				err = errors.Join(err, looptest.PutTenant(tx, tenant))
			}
			for id, address := range map[string]string{"a": "192.0.2.1", "b": "192.0.2.2"} {
				node := cluster.Node{ID: id, Hostname: id, State: cluster.NodeReady, Features: cluster.Features(), Underlay: []netip.Addr{netip.MustParseAddr(address)}}
				err = errors.Join(err, state.Nodes.Put(tx, node))
			}
			return err
		})
		story(f)
	})
}

func (f *fixture) Transact(ctx context.Context, _ string, change func(store.Tx) error) error {
	_, err := f.db.Update(ctx, func(tx store.Tx) error {
		err := change(tx)
		if other := f.overtake; other != nil {
			f.overtake = nil
			other()
		}
		return err
	})
	return err
}

func (f *fixture) Site() state.Site { return f.site }

func (f *fixture) Node(_ context.Context, ref string) (cluster.Node, error) {
	return state.Nodes.Get(f.db.Latest(), ref)
}

func (f *fixture) OpenSecret(s cluster.Secret) ([]byte, bool) { return s.Sealed, true }

// LookupTXT never answers for names with the label "slow".
func (f *fixture) LookupTXT(ctx context.Context, name string) ([]string, error) {
	f.mu.Lock()
	f.asked = append(f.asked, name)
	values := f.records[name]
	f.mu.Unlock()
	switch {
	case strings.Contains(name, ".slow."):
		<-ctx.Done()
		return nil, ctx.Err()
	case values == nil:
		return nil, &net.DNSError{IsNotFound: true}
	}
	return values, nil
}

func (f *fixture) LookupNetIP(ctx context.Context, _, host string) (addresses []netip.Addr, err error) {
	values, err := f.LookupTXT(ctx, host)
	for _, value := range values {
		addresses = append(addresses, netip.MustParseAddr(value))
	}
	return addresses, err
}

func (f *fixture) publish(name string, values ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.records[name+"."] = values
}

// lookups returns the number of lookups since the last call.
func (f *fixture) lookups() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := len(f.asked)
	f.asked = nil
	return n
}

func (f *fixture) must(change func(store.Tx) error) {
	f.Helper()
	require.NoError(f.T, f.Transact(f.Context(), "", change))
}

// refused also checks that the error does not name the tenant green.
func (f *fixture) refused(err, class error, text string) {
	f.Helper()
	if !errors.Is(err, class) || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "green") {
		f.Errorf("the error is %v, want %v with %q", err, class, text)
	}
}

// add creates a service whose workload has the port 8080.
func (f *fixture) add(tenant, name string, spec cluster.ServiceSpec, ports ...cluster.PortSpec) error {
	time.Sleep(time.Second) // the older service goes first
	return f.Transact(f.Context(), tenant, func(tx store.Tx) error {
		s := cluster.Service{ID: uuid.NewString(), Name: name, Tenant: tenant, Spec: spec, Created: time.Now()}
		s.Current.Name, s.Current.Spec.Ports = name, append(ports, cluster.PortSpec{Port: 8080, Protocol: cluster.TCP})
		if err := errors.Join(state.AddService(tx, &s, 0), state.ClaimServicePorts(tx, s, f.site.SharedPorts)); err != nil {
			return err
		}
		return Admit(tx, cluster.Service{}, s)
	})
}

func (f *fixture) serve(tenant, name string, routes ...cluster.Route) {
	f.Helper()
	require.NoError(f.T, f.add(tenant, name, cluster.ServiceSpec{Project: name, Count: 1, Routes: routes}))
	f.must(func(tx store.Tx) error {
		s, _ := state.ServiceNamed(tx, tenant, name)
		return state.Instances.Put(tx, cluster.Instance{
			ID: uuid.NewString(), Name: name + "-1", Tenant: tenant, Service: s.ID, Subnet: s.Subnet, Node: "a",
			State: cluster.Active, Desired: cluster.WantActive, Probe: cluster.Verdict{Status: cluster.HealthPassing},
		})
	})
}

func (f *fixture) set(tenant, name string, routes ...cluster.Route) error {
	return f.Transact(f.Context(), tenant, func(tx store.Tx) error {
		s, _ := state.ServiceNamed(tx, tenant, name)
		return Set(tx, &s, routes)
	})
}

func (f *fixture) grant(tenant, name string) cluster.Domain {
	f.Helper()
	d, err := f.manager.Grant(f.Context(), tenant, name, false)
	require.NoError(f.T, err)
	return d
}

func (f *fixture) claim(tenant, name string) cluster.Domain {
	f.Helper()
	d, err := f.manager.Claim(f.Context(), tenant, name, false)
	require.NoError(f.T, err)
	return d
}

func (f *fixture) useNodes(nodes ...string) error {
	return f.manager.Update(f.Context(), Update{Nodes: &nodes, AcceptTerms: new(true)})
}

// enable makes both nodes serve.
func (f *fixture) enable() {
	f.Helper()
	require.NoError(f.T, f.useNodes("a", "b"))
	f.report(cluster.IngressNode{Node: "a", Connected: true}, cluster.IngressNode{Node: "b", Connected: true})
}

func (f *fixture) report(nodes ...cluster.IngressNode) {
	for _, n := range nodes {
		n.Changed = time.Now()
		f.must(func(tx store.Tx) error { return state.IngressNodes.Put(tx, n) })
	}
}

func (f *fixture) configure(change func(*cluster.Ingress)) {
	f.must(func(tx store.Tx) error {
		settings := Settings(tx)
		change(&settings)
		return state.Ingress.Put(tx, settings)
	})
}

func (f *fixture) observer() *Observer { return Observe(f.db.Latest(), f, time.Now()) }
