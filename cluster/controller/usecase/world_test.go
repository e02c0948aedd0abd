package usecase

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/data/restore"
	"github.com/ciaocloud/ciao/cluster/controller/data/snapshot"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/drain"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/evacuation"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/failover"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move/collect"
	"github.com/ciaocloud/ciao/cluster/controller/reconciler"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// world is a controller with its store and a scripted cluster, in a synctest bubble.
type world struct {
	revokedFile string // empty keeps no list
	keepDeleted time.Duration

	t         *testing.T
	ctx       context.Context
	memory    *memstore.Memory
	db        *store.DB
	c         *Controller
	r         *reconciler.Reconciler
	fake      *fakeCluster
	authority *certs.Authority
	timing    reconciler.Timing
	maxEvents int
	lone      []netip.Addr
	disks     cluster.Storage
	files     cluster.Storage
	// published ports are ports of the machines
	sharedPorts bool
	services    bool        // their loop runs; without it, tests write their rows
	tasks       task.Runner // if it is set, the loops of moves run
	copies      bool        // and so do those of snapshots and restores
	stop        func()
	done        chan error
	tenant      cluster.Tenant
	killed      chan struct{} // the controller is to be replaced
}

// inWorld runs a story in a bubble and checks afterwards what must always hold.
func inWorld(t *testing.T, story func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.open(w.memory.Backend())
		w.lead()
		w.fake.addNode(1)
		w.prepare()
		story(w)
		w.check()
		w.close()
	})
}

func newWorld(t *testing.T) *world {
	ctx, cancel := context.WithCancel(t.Context())
	w := &world{t: t, ctx: ctx, memory: memstore.New(), fake: newFakeCluster(ctx), killed: make(chan struct{}, 1)}
	var err error
	if w.authority, err = certs.NewAuthority("test", 0); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // of a story that failed halfway
		cancel()
		if w.db != nil {
			w.db.Close()
		}
	})
	return w
}

func (w *world) open(backend store.Backend) {
	w.t.Helper()
	db, err := store.Open(w.ctx, backend, state.Schema(), nil)
	if err != nil {
		w.t.Fatal(err)
	}
	w.db = db
	meter, address := &state.Meter{}, "controller:8889"
	config := Config{Store: db, Meter: meter, Address: address, Disks: w.disks, Filesystems: w.files, Authority: w.authority, SharedPorts: w.sharedPorts}
	lead := reconciler.Config{Store: db, Meter: meter, Address: address, Timing: w.timing, Authority: w.authority, MaxEvents: w.maxEvents, Lone: w.lone, SharedPorts: w.sharedPorts}
	config.KeepDeleted, lead.KeepDeleted = w.keepDeleted, w.keepDeleted
	if w.revokedFile != "" {
		list, err := certs.WatchRevocations(w.revokedFile, w.authority.Certificate, slog.New(slog.DiscardHandler))
		if err != nil {
			w.t.Fatal(err)
		}
		config.Revocations, config.RevokedFile, lead.Revocations = list, w.revokedFile, list
	}
	if w.c, err = New(config); err != nil {
		w.t.Fatal(err)
	}
	if w.r, err = reconciler.New(lead); err != nil {
		w.t.Fatal(err)
	}
}

// lead starts the controller.
func (w *world) lead() {
	ctx, cancel := context.WithCancel(w.ctx)
	w.done = make(chan error, 1)
	w.stop = cancel
	r, done, services := w.r, w.done, w.services
	w.c.Attach(w.fake)
	copies := w.copies
	env := loop.Env{Store: w.db, Logger: w.c.logger, Site: w.c.site, Overcommit: w.c.overcommit, Tasks: w.tasks}
	go func() {
		var loops sync.WaitGroup
		loops.Go(func() { _ = drain.Run(ctx, env) }) // it fails only if the store closes
		loops.Go(func() { _ = failover.Run(ctx, env) })
		loops.Go(func() { _ = evacuation.Run(ctx, env) })
		if env.Tasks != nil {
			loops.Go(func() { _ = move.Run(ctx, env) })
			loops.Go(func() { _ = collect.Run(ctx, env) })
		}
		if copies {
			loops.Go(func() { _ = snapshot.Run(ctx, env) })
			loops.Go(func() { _ = restore.Run(ctx, env) })
		}
		if services {
			loops.Go(func() { _ = service.Run(ctx, env) })
		}
		err := r.Run(ctx, w.fake)
		cancel()
		loops.Wait()
		done <- err
	}()
	w.fake.attach(halves{w.c, r})
}

// halves give the frames of one link to both halves of a controller.
type halves struct {
	*Controller
	*reconciler.Reconciler
}

func (h halves) Receive(ctx context.Context, f ssntp.Frame) {
	h.Controller.Receive(ctx, f)
	h.Reconciler.Receive(ctx, f)
}

// halt ends the controller and its store, as a kill would: nothing of it remains.
func (w *world) halt() {
	w.stop()
	<-w.done
	w.db.Close()
}

func (w *world) restart() {
	w.t.Helper()
	w.halt()
	w.open(w.memory.Backend())
	w.lead()
}

func (w *world) close() {
	w.halt()
	for _, problem := range w.fake.problems {
		w.t.Error(problem)
	}
}

// succeed starts the successor of a controller that was killed.
func (w *world) succeed() {
	w.t.Helper()
	select {
	case <-w.killed:
		w.restart()
	default:
	}
}

// prepare makes a tenant with a workload.
func (w *world) prepare() {
	w.t.Helper()
	w.tenant = w.addTenant("red")
	if _, err := w.c.CreateWorkload(w.ctx, Operator, WorkloadRequest{Name: "web", Spec: containerSpec()}); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) addTenant(name string) cluster.Tenant {
	w.t.Helper()
	tenant, err := w.c.CreateTenant(w.ctx, TenantRequest{Name: name})
	if err != nil {
		w.t.Fatal(err)
	}
	return tenant
}

func containerSpec() cluster.WorkloadSpec {
	return cluster.WorkloadSpec{
		Kind: cluster.KindContainer, Image: "busybox:latest", Requirements: cluster.Requirements{VCPUs: 500, MemoryMiB: 64},
	}
}

func (w *world) create(count int, name string) []cluster.Instance {
	w.t.Helper()
	created, err := w.c.CreateInstances(w.ctx, w.tenant.ID, InstanceRequest{Workload: "web", Count: count, Name: name})
	if err != nil {
		w.t.Fatal(err)
	}
	if len(created) != count {
		w.t.Fatalf("the answer has %d instances, want %d", len(created), count)
	}
	return created
}

func (w *world) instances() []cluster.Instance {
	w.t.Helper()
	list, _, err := w.c.Instances(w.ctx, Operator, InstanceFilter{})
	if err != nil {
		w.t.Fatal(err)
	}
	return list
}

func (w *world) instance(ref string) cluster.Instance {
	w.t.Helper()
	i, err := w.c.Instance(w.ctx, w.tenant.ID, ref)
	if err != nil {
		w.t.Fatal(err)
	}
	return i
}

func (w *world) count(state cluster.State) (n int) {
	for _, i := range w.instances() {
		if i.State == state {
			n++
		}
	}
	return n
}

// until waits, in the bubble's time, for a condition.
func (w *world) until(what string, holds func() bool) {
	w.t.Helper()
	for deadline := time.Now().Add(20 * time.Minute); ; time.Sleep(20 * time.Millisecond) {
		synctest.Wait()
		w.succeed()
		if holds() {
			return
		}
		if time.Now().After(deadline) {
			for _, i := range w.instances() {
				w.t.Logf("%s %s wants %s, generation %d, node %q: %s", i.Name, i.State, i.Desired, i.Generation, i.Node, i.Reason)
			}
			if cncis, _, err := w.c.CNCIs(w.ctx, Operator, Page{}); err == nil {
				w.t.Logf("CNCIs: %+v", cncis)
			}
			w.fake.with(func() { w.t.Log(strings.Join(w.fake.seen[max(0, len(w.fake.seen)-40):], " ")) })
			w.t.Fatalf("not reached: %s", what)
		}
	}
}

func (w *world) untilState(state cluster.State, n int) {
	w.t.Helper()
	w.until(string(state), func() bool { return w.count(state) == n })
}

func (w *world) untilGone() {
	w.t.Helper()
	w.until("all instances gone", func() bool { return len(w.instances()) == 0 })
}

// check compares the reservations with the instances.
func (w *world) check() {
	w.t.Helper()
	err := w.db.View(w.ctx, func(r store.Reader) error {
		for tenant := range state.Tenants.All(r) {
			checkTenant(w.t, r, tenant)
		}
		return nil
	})
	if err != nil {
		w.t.Fatal(err)
	}
}

func checkTenant(t *testing.T, r store.Reader, tenant cluster.Tenant) {
	t.Helper()
	var sum cluster.Usage
	names := map[string]bool{}
	addresses := map[string]int{}
	for i := range visible(r, tenant.ID) {
		sum.Instances++
		sum.CPU += i.Spec.Requirements.VCPUs
		sum.MemoryMiB += i.Spec.Requirements.MemoryMiB
		sum.DiskMiB += i.Spec.Requirements.DiskMiB
		if names[i.Name] {
			t.Errorf("two instances of tenant %s are named %s", tenant.Name, i.Name)
		}
		names[i.Name] = true
		addresses[i.Subnet]++
	}
	for s := range state.Services.By(r, state.ByTenant, tenant.ID) {
		addresses[s.Subnet]++
		sum.Routes += int64(len(s.Spec.Routes))
	}
	for range state.ExternalIPs.By(r, state.ByTenant, tenant.ID) {
		sum.ExternalIPs++
	}
	for v := range state.Volumes.By(r, state.ByTenant, tenant.ID) {
		sum.Volumes++
		sum.DiskMiB += v.SizeMiB
	}
	for s := range state.Snapshots.By(r, state.ByTenant, tenant.ID) {
		if s.Node == "" { // in Ceph; tests write local ones without charging for them
			sum.DiskMiB += s.SizeMiB
		}
	}
	// their volumes are reserved, and made with them
	for batch := range state.Batches.By(r, state.ByTenant, tenant.ID) {
		made := state.VolumesUsage(batch.Volumes, batch.Count-batch.Unfolded)
		sum.Volumes += made.Volumes
		sum.DiskMiB += made.DiskMiB
	}
	row, err := state.Usages.Get(r, tenant.ID)
	sum.Images = row.Usage.Images // the images in testdata were never charged
	if err != nil || row.Usage != sum {
		t.Errorf("tenant %s: usage is %+v (%v), its instances make %+v", tenant.Name, row.Usage, err, sum)
	}
	own := slices.Collect(state.Subnets.By(r, state.ByTenant, tenant.ID))
	for _, subnet := range own {
		used := -len(subnet.Links)
		for _, a := range subnet.Allocated {
			used += a.Len()
		}
		if used != addresses[subnet.ID] {
			t.Errorf("subnet %s has %d addresses in use and %d instances", subnet.Prefix, used, addresses[subnet.ID])
		}
		for _, other := range own {
			if other.ID != subnet.ID && other.Prefix.Overlaps(subnet.Prefix) {
				t.Errorf("subnets %s and %s overlap", subnet.Prefix, other.Prefix)
			}
		}
	}
}

// reader is a snapshot of the store.
func reader(w *world) (snapshot store.Reader) {
	w.t.Helper()
	if err := w.db.View(w.ctx, func(r store.Reader) error { snapshot = r; return nil }); err != nil {
		w.t.Fatal(err)
	}
	return snapshot
}
