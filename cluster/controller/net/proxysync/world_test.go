package proxysync

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/cluster/network/ipam"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/cluster/stream/streamtest"
)

// world is a store with the tenants blue and green, and the nodes a, b and c. Names are ids.
type world struct {
	t    *testing.T
	db   *store.DB
	keys fakeKeys
	stop func() // the leader

	reads, commits atomic.Int64 // of the leader
	broken         atomic.Bool  // its transactions fail

	mu    sync.Mutex
	nodes map[string]*fakeNode
}

// fakeNode speaks the protocol over a real stream. Its fields are guarded by world.mu.
type fakeNode struct {
	down, hung bool
	lag        time.Duration // before it applies an update
	work       time.Duration // it stays busy with a dropped backend
	problem    string
	blocked    bool // it cannot claim the address

	state   routing.State // outlives streams
	lagging bool
	updates int // other than heartbeats
	session *fakeSession
}

type fakeSession struct {
	ctx     context.Context
	end     context.CancelFunc
	version uint64
	busy    map[string]time.Time
	changed chan struct{}
}

func (n *fakeNode) connected() bool {
	return n.session != nil && n.session.ctx.Err() == nil && n.session.version != 0 && !n.hung
}

// fakeKeys seals by prefixing, and counts what it opens.
type fakeKeys struct{ opened atomic.Int64 }

func (k *fakeKeys) SealKey(binding string, key []byte) []byte { return append([]byte(binding), key...) }

func (k *fakeKeys) OpenKey(binding string, sealed []byte) ([]byte, bool) {
	k.opened.Add(1)
	return bytes.CutPrefix(sealed, []byte(binding))
}

func (k *fakeKeys) OpenSecret(s cluster.Secret) ([]byte, bool) {
	k.opened.Add(1)
	return s.Sealed, true
}

func inWorld(t *testing.T, story func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		db := looptest.Open(t)
		w := &world{t: t, db: db, nodes: map[string]*fakeNode{}}
		for _, tenant := range []string{"blue", "green"} {
			w.update(func(tx store.Tx) error {
				row := cluster.Tenant{ID: tenant, Name: tenant, SubnetBits: 24, Quota: cluster.DefaultQuota()}
				return looptest.PutTenant(tx, row)
			})
			w.grant(tenant+".example", tenant)
		}
		for _, id := range []string{"a", "b", "c"} {
			w.nodes[id] = &fakeNode{}
			w.join(id)
		}
		w.lead()
		defer func() { w.stop() }()
		story(w)
	})
}

// leaderStore counts the leader's accesses, and checks the invariants after each of its commits.
type leaderStore struct {
	store.Store
	w *world
}

func (s leaderStore) Latest() store.Reader {
	s.w.reads.Add(1)
	return s.Store.Latest()
}

func (s leaderStore) Update(ctx context.Context, change func(store.Tx) error) (store.Revision, error) {
	if s.w.broken.Load() {
		return 0, store.ErrUnavailable
	}
	s.w.commits.Add(1)
	revision, err := s.Store.Update(ctx, change)
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	for id, n := range s.w.nodes {
		if n.connected() {
			s.w.checkBacked(id, n.state, slices.Collect(maps.Keys(n.session.busy)))
		}
	}
	return revision, err
}

// checkBacked checks that a node's backends are marked, and that its addresses are its links.
func (w *world) checkBacked(node string, s routing.State, busy []string) {
	view := w.db.Latest()
	for _, id := range append(busy, backendsOf(s)...) {
		if i, err := state.Instances.Get(view, id); err == nil && !i.Routed {
			w.t.Errorf("node %s uses %s, which is not marked", node, id)
		}
	}
	for id, site := range s.Sites {
		if address, _ := linkOf(state.Subnets.Peek(view, id), node); site.Address.IsValid() && address != site.Address.Addr() && state.Nodes.Has(view, node) {
			w.t.Errorf("node %s uses %s, and its link is %s", node, site.Address, address)
		}
	}
}

func backendsOf(s routing.State) (ids []string) {
	for _, site := range s.Sites {
		for _, backends := range site.Backends {
			for _, b := range backends {
				ids = append(ids, b.Instance)
			}
		}
	}
	slices.Sort(ids)
	return ids
}

// lead replaces the leader.
func (w *world) lead() {
	if w.stop != nil {
		w.stop()
	}
	w.stop = looptest.Lead(w.t, loop.Env{Store: leaderStore{w.db, w}, Keys: &w.keys, Proxy: w.proxy}, Run)
	synctest.Wait()
}

func (w *world) proxy(ctx context.Context, id string, updates io.Reader, statuses io.Writer) error {
	s := &fakeSession{busy: map[string]time.Time{}, changed: make(chan struct{}, 1)}
	s.ctx, s.end = context.WithCancel(ctx)
	defer s.end()
	w.mu.Lock()
	n := w.nodes[id]
	down := n.down
	n.session = s
	w.mu.Unlock()
	if down {
		s.end()
		return cluster.ErrUnavailable
	}
	near, far := streamtest.Pipe()
	go stream.Serve(s.ctx, far, func(_ context.Context, ends stream.Ends) (int, error) {
		go w.report(n, s, ends.Output)
		for lines := json.NewDecoder(ends.Input); ; {
			var update routing.Update
			if err := lines.Decode(&update); err != nil {
				return 0, err
			}
			w.apply(id, n, s, update)
		}
	})
	_, err := stream.Attend(ctx, near, stream.Terminal{Input: updates, Output: statuses, Errors: io.Discard})
	return err
}

func (w *world) apply(id string, n *fakeNode, s *fakeSession, update routing.Update) {
	w.mu.Lock()
	lag, hung := n.lag, n.hung
	n.lagging = lag > 0
	w.mu.Unlock()
	if hung {
		<-s.ctx.Done()
	}
	if lag > 0 && update.Version != s.version {
		loop.Sleep(s.ctx, lag)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if s.ctx.Err() != nil {
		return
	}
	n.lagging = false
	if update.Whole != (s.version == 0) || update.Version < s.version || update.Version == s.version && !update.Empty() {
		w.t.Errorf("node %s has version %d, and gets %+v", id, s.version, update)
	}
	next := n.state.With(update)
	w.checkBacked(id, next, nil)
	for _, old := range backendsOf(n.state) {
		if !update.Whole && n.work > 0 && !slices.Contains(backendsOf(next), old) {
			s.busy[old] = time.Now().Add(n.work)
			time.AfterFunc(n.work, func() { nudge(s.changed) })
		}
	}
	if update.Version != s.version {
		n.updates++
	}
	n.state, s.version = next, update.Version
	nudge(s.changed)
}

func (w *world) report(n *fakeNode, s *fakeSession, out io.Writer) {
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-s.changed:
		}
		w.mu.Lock()
		maps.DeleteFunc(s.busy, func(_ string, until time.Time) bool { return !time.Now().Before(until) })
		status := routing.Status{Version: s.version, Busy: slices.Sorted(maps.Keys(s.busy)), Problem: n.problem}
		if s.version != 0 && n.state.Settings.Holds {
			if status.HoldsAddress = !n.blocked; n.blocked {
				status.AddressProblem = "it is taken"
			}
		}
		hung := n.hung
		w.mu.Unlock()
		if !hung && json.NewEncoder(out).Encode(status) != nil {
			return
		}
	}
}

// set changes how a node behaves.
func (w *world) set(id string, change func(*fakeNode)) {
	w.mu.Lock()
	n := w.nodes[id]
	hung := n.hung
	change(n)
	if s := n.session; s != nil {
		if nudge(s.changed); n.down || hung && !n.hung {
			s.end()
		}
	}
	w.mu.Unlock()
	synctest.Wait()
}

func (w *world) node(id string) fakeNode {
	w.mu.Lock()
	defer w.mu.Unlock()
	return *w.nodes[id]
}

func (w *world) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// commit does not wait for the leader.
func (w *world) commit(change func(store.Tx) error) {
	w.t.Helper()
	looptest.Write(w.t, w.db, change)
}

func (w *world) update(change func(store.Tx) error) {
	w.t.Helper()
	w.commit(change)
	synctest.Wait()
}

func edit[T any](table *store.Table[T], key string, change func(*T)) func(store.Tx) error {
	return func(tx store.Tx) error {
		row, _ := table.Get(tx, key)
		change(&row)
		return table.Put(tx, row)
	}
}

func (w *world) join(id string) {
	w.update(func(tx store.Tx) error {
		address := netip.AddrFrom4([4]byte{192, 0, 2, id[0]})
		return state.Nodes.Put(tx, cluster.Node{ID: id, Hostname: id, State: cluster.NodeReady, Features: cluster.Features(), Underlay: []netip.Addr{address}})
	})
}

func (w *world) setState(id string, s cluster.NodeState) {
	w.update(edit(state.Nodes, id, func(n *cluster.Node) { n.State = s }))
}

func (w *world) configure(change func(*cluster.Ingress)) {
	w.update(edit(state.Ingress, state.IngressKey, change))
}

func (w *world) enable(nodes ...string) { w.configure(func(i *cluster.Ingress) { i.Nodes = nodes }) }

func (w *world) grant(name, tenant string) {
	w.update(func(tx store.Tx) error {
		return state.Domains.Put(tx, cluster.Domain{ID: name, Name: name, Tenant: tenant})
	})
}

// addService adds a service on port 80, with the ready instances NAME-1 and so on.
func (w *world) addService(tenant, name string, count int, routes ...cluster.Route) cluster.Service {
	s := cluster.Service{ID: name, Name: name, Tenant: tenant, Spec: cluster.ServiceSpec{Count: count, Routes: routes}, Created: time.Now()}
	s.Current.Spec.Ports = []cluster.PortSpec{{Port: 80}}
	w.update(func(tx store.Tx) error { return state.AddService(tx, &s, 0) })
	for n := range count {
		w.update(addInstance(name, fmt.Sprintf("%s-%d", name, n+1)))
	}
	return s
}

func addInstance(service, id string) func(store.Tx) error {
	return func(tx store.Tx) error {
		s, _ := state.Services.Get(tx, service)
		subnet, _ := state.Subnets.Get(tx, s.Subnet)
		taken, after := ipam.Allocate(subnet.Prefix, subnet.Allocated, 1)
		subnet.Allocated = after
		return errors.Join(state.Subnets.Put(tx, subnet), state.Instances.Put(tx, cluster.Instance{
			ID:        id,
			Name:      id,
			Tenant:    s.Tenant,
			Service:   service,
			Spec:      s.Current.Spec,
			Subnet:    subnet.ID,
			Addresses: []netip.Addr{cluster.HostAddress(subnet.Prefix, taken[0].First)},
			Desired:   cluster.WantActive,
			State:     cluster.Active,
			Probe:     cluster.Verdict{Status: cluster.HealthPassing},
			Created:   time.Now(),
		}))
	}
}

func removeInstance(id string) func(store.Tx) error {
	return func(tx store.Tx) error {
		i, _ := state.Instances.Get(tx, id)
		return errors.Join(state.ReleaseAddress(tx, i), state.Instances.Delete(tx, id))
	}
}

func stopInstance(id string) func(store.Tx) error {
	return edit(state.Instances.Table, id, func(i *cluster.Instance) { i.Desired = cluster.WantStopped })
}

func setRoutes(service string, routes ...cluster.Route) func(store.Tx) error {
	return edit(state.Services.Table, service, func(s *cluster.Service) { s.Spec.Routes = routes })
}

// shop enables the ingress on a and b, for a service of blue with two instances.
func (w *world) shop() cluster.Service {
	w.enable("a", "b")
	return w.addService("blue", "shop", 2, cluster.Route{Host: "shop.blue.example"})
}

func (w *world) expect(what string, got, want any) {
	w.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func (w *world) marked() (ids []string) {
	for i := range state.Instances.All(w.db.Latest()) {
		if i.Routed {
			ids = append(ids, i.ID)
		}
	}
	return ids
}

func (w *world) links() (all []string) {
	for subnet := range state.Subnets.All(w.db.Latest()) {
		for _, link := range subnet.Links {
			all = append(all, link.Node+"="+link.Address.String())
		}
	}
	return all
}

func (w *world) row(node string) cluster.IngressNode {
	row, _ := state.IngressNodes.Get(w.db.Latest(), node)
	return row
}

func (w *world) holder() string { return route.Settings(w.db.Latest()).Holder }

// events returns the reasons of the events, without their common prefix, and with their nodes.
func (w *world) events() (all []string) {
	for row := range state.Events.All(w.db.Latest()) {
		for e := range row.All {
			all = append(all, strings.TrimPrefix(e.Reason, "Ingress")+":"+e.Node)
		}
	}
	return all
}

// expectIdle checks that nothing of the ingress is left, and that the loop ignores instances.
func (w *world) expectIdle() {
	w.t.Helper()
	w.expect("marked instances", w.marked(), "[]")
	w.expect("links", w.links(), "[]")
	w.expect("rows", state.IngressNodes.Len(w.db.Latest()), 0)
	reads := w.reads.Load()
	w.update(func(tx store.Tx) error {
		return state.Instances.Put(tx, cluster.Instance{ID: uuid.NewString(), Underlay: netip.MustParseAddr("192.0.2.200")})
	})
	w.pass(time.Hour)
	w.expect("reads", w.reads.Load(), reads)
	for id := range w.nodes {
		w.set(id, func(n *fakeNode) {
			if n.state.Settings.Enabled && !n.down || n.session != nil && n.session.ctx.Err() == nil {
				w.t.Errorf("node %s still serves, or has a stream", id)
			}
		})
	}
}
