package host

//test:race push

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/node/driver/simulate"
	"github.com/ciaocloud/ciao/internal/require"
)

const ann, bob = "aaaa", "bbbb" // askers

// world is a real cluster with simulated instances, and a host in front of it.
type world struct {
	*Host
	t        *testing.T
	ctx      context.Context
	operator *client.Client
}

func newWorld(t *testing.T) *world {
	server := apiservertest.NewCluster(t)
	w := &world{t: t, ctx: t.Context(), operator: server.Client(server.Operator())}
	tenant, err := w.operator.CreateTenant(w.ctx, api.CreateTenant{Name: edgeapi.Tenant})
	require.NoError(t, err)
	w.Host, err = New(Config{
		Client:    server.Client(server.Tenant(tenant.ID)),
		Directory: t.TempDir(),
		Machine:   cluster.Resources{CPU: 4 * cluster.VCPU, MemoryMiB: cluster.MaxMemoryMiB},
		TimeScale: 10,
	})
	require.NoError(t, err)
	return w
}

// restart replaces the host by one that has only its files.
func (w *world) restart() {
	var err error
	w.Host, err = New(w.config)
	require.NoError(w.t, err)
}

var errKilled = errors.New("killed")

// killedAt ends a call after its nth step and restarts the host. It returns false if the call has
// fewer steps.
func (w *world) killedAt(n int, call func() error) bool {
	w.step = func() error {
		if n--; n == 0 {
			return errKilled
		}
		return nil
	}
	err := call()
	w.restart()
	if !errors.Is(err, errKilled) {
		require.NoError(w.t, err)
	}
	return err != nil
}

func container(name string, args ...string) edgeapi.Container {
	return edgeapi.Container{Name: name, Image: "busybox", Args: args, CPUs: cluster.VCPU / 100, MemoryMiB: 8}
}

func publishing(name string, port int) edgeapi.Container {
	c := container(name)
	c.Ports = []cluster.PortSpec{{Port: 80, Published: port}}
	return c
}

func placement(containers ...edgeapi.Container) edgeapi.Placement {
	return edgeapi.Placement{ID: uuid.Must(uuid.NewV7()).String(), Containers: containers}
}

// run places containers, and waits for their start.
func (w *world) run(asker string, containers ...edgeapi.Container) (edgeapi.Placement, []edgeapi.Status) {
	w.t.Helper()
	p := placement(containers...)
	require.NoError(w.t, w.Place(w.ctx, asker, p))
	statuses, err := w.Status(w.ctx, asker, p.ID, true)
	require.NoError(w.t, err)
	return p, statuses
}

func (w *world) stop(asker string, p edgeapi.Placement) (err error) {
	for i := 0; i < len(p.Containers) && err == nil; i++ {
		err = w.Stop(w.ctx, asker, edgeapi.Stop{Placement: p.ID, Name: p.Containers[i].Name})
	}
	return err
}

// has checks the names of the tenant's instances, and that there is one workload for each.
func (w *world) has(names ...string) {
	w.t.Helper()
	instances, err := w.client.Instances(w.ctx, client.InstanceFilter{})
	require.NoError(w.t, err)
	workloads, err := w.client.Workloads(w.ctx)
	require.NoError(w.t, err)
	var got []string
	for _, i := range instances {
		got = append(got, i.Name)
	}
	if slices.Sort(got); !slices.Equal(got, names) || len(workloads) != len(names) {
		w.t.Fatalf("instances %v and %d workloads, want %v", got, len(workloads), names)
	}
}

func (w *world) refuses(asker string, p edgeapi.Placement, reason string) {
	w.t.Helper()
	err := w.Place(w.ctx, asker, p)
	if refusal, ok := errors.AsType[*edgeapi.Refusal](err); !ok || !strings.Contains(refusal.Reason, reason) {
		w.t.Errorf("Place: %v, want a refusal with %q", err, reason)
	}
}

// sweepLater sweeps as if the asker had been silent for too long.
func (w *world) sweepLater() {
	w.t.Helper()
	require.NoError(w.t, w.sweep(w.ctx, time.Now().Add(2*w.scaled(abandonAfter))))
}

func TestKilledWhilePlacing(t *testing.T) {
	for next, finish := range map[string]func(*world, edgeapi.Placement){
		"repeated": func(w *world, p edgeapi.Placement) {
			require.NoError(w.t, w.sweep(w.ctx, time.Now()))
			require.NoError(w.t, w.Place(w.ctx, ann, p))
			w.sweepLater()
			w.has("queue", "worker")
			require.NoError(w.t, w.stop(ann, p))
		},
		"stopped": func(w *world, p edgeapi.Placement) { require.NoError(w.t, w.stop(ann, p)) },
		"abandoned": func(w *world, p edgeapi.Placement) {
			told, err := w.Status(w.ctx, ann, p.ID, false)
			require.NoError(w.t, err)
			if w.sweepLater(); len(told) > 0 {
				w.has("queue", "worker")
				require.NoError(w.t, w.stop(ann, p))
			}
		},
	} {
		t.Run(next, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			for n := 1; ; n++ {
				p := placement(container("queue"), container("worker"))
				if !w.killedAt(n, func() error { return w.Place(w.ctx, ann, p) }) {
					if n < 7 {
						t.Errorf("Place has only %d steps", n-1)
					}
					return
				}
				finish(w, p)
				w.restart()
				w.refuses(ann, p, "the placement was")
				w.has()
			}
		})
	}
}

func TestKilledWhileStopping(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for n, killed := 1, true; killed; n++ {
		p, _ := w.run(ann, container("queue"), container("worker"))
		killed = w.killedAt(n, func() error { return w.Stop(w.ctx, ann, edgeapi.Stop{Placement: p.ID, Name: "queue"}) })
		require.NoError(t, w.sweep(w.ctx, time.Now()))
		require.NoError(t, w.Place(w.ctx, ann, p)) // a late copy
		w.has("worker")
		require.NoError(t, w.stop(ann, p))
	}
}

// The controller may commit a request after the daemon that sent it has died.
func TestLateCommits(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p := placement(container("web"))
	k := key{ann, p.ID}
	late := func() {
		require.NoError(t, w.createContainer(w.ctx, k, guest{Name: "web", Instance: "web"}, p.Containers[0]))
	}
	w.killedAt(1, func() error { return w.Place(w.ctx, ann, p) })
	w.step = func() error { // between the repeated call's look and its own request
		w.step = func() error { return nil }
		late()
		return nil
	}
	require.NoError(t, w.Place(w.ctx, ann, p))
	w.has("web")

	require.NoError(t, w.stop(ann, p))
	late()
	require.NoError(t, w.sweep(w.ctx, time.Now()))
	w.has()

	w.killedAt(1, func() error { return w.createContainer(w.ctx, k, guest{Name: "web"}, p.Containers[0]) }) // only the workload
	require.NoError(t, w.sweep(w.ctx, time.Now()))
	w.has()
}

func TestSweepSparesWhatIsNotUnwanted(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p, _ := w.run(ann, container("web"))
	gone, _ := w.run(bob, container("gone"))
	_, err := w.client.CreateWorkload(w.ctx, api.NewWorkload("edge-own", cluster.Private, container("").Spec()))
	require.NoError(t, err)
	labels := map[string]string{LabelAsker: bob, LabelPlacement: gone.ID, LabelName: "gone"}
	_, err = w.client.CreateInstances(w.ctx, api.CreateInstances{Workload: "edge-own", Name: "labelled", Labels: labels})
	require.NoError(t, err)
	_, err = w.client.CreateInstances(w.ctx, api.CreateInstances{Workload: key{bob, gone.ID}.workload("gone"), Name: "copy"})
	require.NoError(t, err)
	require.NoError(t, w.stop(bob, gone))
	require.NoError(t, os.WriteFile(w.ledger.file(ann), []byte("damaged"), 0o600))
	w.restart()
	w.sweepLater()
	require.NoError(t, w.Place(w.ctx, ann, p))
	w.has("copy", "labelled", "web")
	if hosted, err := w.Hosted(w.ctx); err != nil || len(hosted) != 1 || hosted[0].Asker != ann || hosted[0].Placement != p.ID {
		t.Errorf("hosted: %+v, %v", hosted, err)
	}

	// What the operator deletes is not made again, and its workload goes.
	web, err := w.client.DeleteInstance(w.ctx, "web")
	require.NoError(t, err)
	_, err = w.client.Wait(w.ctx, []api.Instance{web}, client.Deleted, nil)
	require.NoError(t, err)
	require.NoError(t, w.Place(w.ctx, ann, p))
	w.sweepLater()
	if w.has("copy", "labelled"); w.Hosts(ann) {
		t.Error("the asker still counts as hosted")
	}
}

// A store that is restored from an older backup and then from a newer one loses instances, and gets
// them back.
func TestSweepSparesInstancesThatReturn(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	db := container("db")
	db.Image = simulate.ImageWithVolume
	alone, _ := w.run(ann, container("alone"))
	group, _ := w.run(ann, container("first"), container("second"))
	givenUp, _ := w.run(ann, db)
	lost := []edgeapi.Placement{alone, group, givenUp}
	for _, p := range lost {
		require.NoError(t, w.remove(w.ctx, key{ann, p.ID}, []string{p.Containers[0].Name}))
	}
	w.sweepLater()
	require.NoError(t, w.stop(ann, givenUp)) // without DiscardData
	for _, p := range lost {
		k, c := key{ann, p.ID}, p.Containers[0]
		require.NoError(t, w.createContainer(w.ctx, k, guest{Name: c.Name, Instance: c.Name}, c))
		back, err := w.instances(w.ctx, k)
		require.NoError(t, err)
		_, err = w.client.Wait(w.ctx, back, client.Active, nil)
		require.NoError(t, err)
	}
	w.sweepLater()
	w.has("alone", "db", "first", "second")
	require.NoError(t, errors.Join(w.stop(ann, alone), w.stop(ann, group)))
	w.has("db")
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	_, err := w.operator.UpdateQuota(w.ctx, edgeapi.Tenant, api.UpdateQuota{Limits: map[string]string{api.QuotaVCPUs: "1"}})
	require.NoError(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	listens := listener.Addr().(*net.TCPAddr).Port
	if ports, err := machinePorts(); err != nil || ports[edgeapi.MemberPort{Number: uint16(listens)}] == "" {
		t.Errorf("the machine's ports lack %d: %v", listens, err)
	}
	first, _ := w.run(ann, publishing("web", 15871))
	high, large, huge, many, more := container("a"), container("a"), container("a"), container("a"), container("b")
	high.CPUClass, large.CPUs, huge.MemoryMiB = edgeapi.High, cluster.VCPU, cluster.MaxMemoryMiB/2
	many.Ports, more.Ports = []cluster.PortSpec{{Port: 1000, Last: 1255}}, []cluster.PortSpec{{Port: 2000, Last: 2255}}
	refused := map[string]edgeapi.Placement{
		"CPU class high":              placement(high),
		"0.99 CPUs":                   placement(large), // the other asker has the rest
		"cannot start it":             placement(container("fits"), huge),
		"in use by another container": placement(publishing("a", 15871)),
		"reserved":                    placement(publishing("a", edgeapi.Port)),
		"at most 512 ports":           placement(many, more),
	}
	for reason, p := range refused {
		w.refuses(bob, p, reason)
	}
	w.has("web")
	offer, err := w.Offer(w.ctx)
	require.NoError(t, err)
	if diff := cmp.Diff(edgeapi.Offer{
		Total:    cluster.Resources{CPU: cluster.VCPU, MemoryMiB: cluster.MaxMemoryMiB},
		Free:     cluster.Resources{CPU: 990, MemoryMiB: huge.MemoryMiB + 7}, // less than the node has refused
		CPUClass: edgeapi.Low,
	}, offer); diff != "" {
		t.Errorf("offer (-want +got):\n%s", diff)
	}

	require.NoError(t, w.stop(ann, first))
	w.restart()
	for reason, p := range refused { // although some would now fit
		w.refuses(bob, p, reason)
	}
}

func TestAskersAreSeparate(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	// an uploaded image, which would make the placement fail because it is incomplete
	_, err := w.operator.CreateImage(w.ctx, api.CreateImage{Name: "busybox", Visibility: cluster.Public, Bytes: 1})
	require.NoError(t, err)
	p, statuses := w.run(ann, publishing("web", 15872))
	want := []edgeapi.Status{{
		Name: "web", ID: statuses[0].ID, State: "active", Image: "busybox", Created: statuses[0].Created,
		Ports: []edgeapi.PublishedPort{{Published: 15872, Port: 80, Protocol: cluster.TCP}},
	}}
	if diff := cmp.Diff(want, statuses, cmp.Comparer(func(a, b edgeapi.Status) bool { return fmt.Sprint(a) == fmt.Sprint(b) })); diff != "" {
		t.Errorf("status (-want +got):\n%s", diff)
	}
	var log strings.Builder
	if err := w.Logs(w.ctx, bob, p.ID, "web", edgeapi.LogOptions{Tail: -1}, &log); !errors.Is(err, cluster.ErrNotFound) {
		t.Errorf("another asker's log: %v", err)
	}
	if err := w.Logs(w.ctx, ann, p.ID, "web", edgeapi.LogOptions{Tail: -1}, &log); err != nil || log.String() != "started\n" {
		t.Errorf("log: %q, %v", &log, err)
	}
	require.NoError(t, w.stop(bob, p))
	w.refuses(bob, p, "stopped")
	second, statuses := w.run(bob, container("web"))
	if w.has("web", "web-"+key{bob, second.ID}.digest("web")[:8]); statuses[0].Name != "web" {
		t.Errorf("the asker sees the name %s", statuses[0].Name)
	}
}

func TestStopKeepsData(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	db := container("db")
	db.Image = simulate.ImageWithVolume
	p, statuses := w.run(ann, db)
	if err := w.stop(ann, p); !errors.Is(err, cluster.ErrConflict) || len(statuses[0].Volumes) == 0 {
		t.Errorf("Stop of %+v: %v", statuses, err)
	}
	w.sweepLater()
	w.has("db")
	require.NoError(t, w.Stop(w.ctx, ann, edgeapi.Stop{Placement: p.ID, Name: "db", DiscardData: true}))
	w.has()
}

func TestStatusReportsFailedStarts(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for reason, c := range map[string]edgeapi.Container{
		"simulated command": container("uncreatable", "nonsense"),
		"code 3":            container("crashing", "exit", "3"),
	} {
		p := placement(c)
		require.NoError(t, w.Place(w.ctx, ann, p))
		statuses, err := w.Status(w.ctx, ann, p.ID, true)
		for err == nil && statuses[0].State == "active" { // it runs before it exits
			statuses, err = w.Status(w.ctx, ann, p.ID, true)
		}
		if err != nil || statuses[0].State != "failed" || !strings.Contains(statuses[0].Reason, reason) {
			t.Errorf("%s: %+v, %v", c.Name, statuses, err)
		}
		require.NoError(t, w.stop(ann, p))
	}
	w.has()
}

func TestLedgerIsBoundedAndForgetsNothingEarly(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	live, _ := w.run(ann, container("live"))
	var stops []edgeapi.Placement
	for range maxEnded + 2 {
		stops = append(stops, placement(container("web")))
		require.NoError(t, w.stop(ann, stops[len(stops)-1]))
	}
	w.restart()
	if n := len(w.ledger.accounts[ann].Placements); n != maxEnded+1 {
		t.Errorf("%d records", n)
	}
	w.refuses(ann, stops[0], "older than")
	require.NoError(t, w.Place(w.ctx, ann, live))
	require.NoError(t, w.Place(w.ctx, bob, stops[0]))
	require.NoError(t, w.Place(w.ctx, ann, placement(container("new"))))

	require.NoError(t, w.sweep(w.ctx, time.Now().Add(2*w.scaled(remember))))
	if a := w.ledger.accounts[ann]; len(a.Placements) != 2 || a.Floor != "" {
		t.Errorf("after an hour: %+v", a)
	}

	for n := len(w.ledger.accounts); n < maxAskers; n++ {
		w.ledger.accounts[fmt.Sprint(n)] = account{}
	}
	offer, _ := w.Offer(w.ctx)
	if err := w.Place(w.ctx, "cccc", placement(container("c"))); !errors.Is(err, cluster.ErrUnavailable) || offer.Free.CPU != 0 {
		t.Errorf("one asker too many: %v, with the offer %+v", err, offer)
	}
	w.has("live", "new", "web")
}
