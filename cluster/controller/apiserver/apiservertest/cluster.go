package apiservertest

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/leader"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/reconciler"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/cluster/internal/filecopy"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/node/data/worker"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/simulate"
	"github.com/ciaocloud/ciao/cluster/node/imagecache"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/cluster/node/storage/trash"
	"github.com/ciaocloud/ciao/cluster/scheduler"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// NewCluster starts an API with a cluster behind it: a real scheduler and one node with a real
// launcher, whose instances (package simulate) and network are simulated. It ends with the
// test.
func NewCluster(t testing.TB, options ...Option) *API {
	t.Helper()
	a := newAPI(t, memstore.New(), lone, options...)
	a.createTenants()
	hub := a.schedule()
	both := halves{a.Controller, a.reconciler()}
	link, err := ssntp.NewClient(a.peer(hub, a.issue(certs.Node(ssntp.NewID(), ssntp.RoleController)), both))
	require.NoError(t, err)
	both.Attach(link)
	a.background(func(ctx context.Context) error { return both.Run(ctx, link) })
	a.background(link.Run)
	env := loop.Env{Store: a.db, Logger: slog.New(slog.DiscardHandler), Site: a.Controller.Site(), Overcommit: cluster.DefaultOvercommit()}
	env.Nodes, env.Tasks, env.UpdateWatch = a.Controller, a.Controller.RunTask, time.Millisecond
	env.Unseal, env.Keys, env.Proxy, env.Address = a.secrets.OpenRepository, a.secrets, a.Controller.ConnectProxy, a.Address
	a.background(func(ctx context.Context) error { return leader.Run(ctx, env, nil) })
	a.hub = hub
	a.AddNode()
	return a
}

// AddNode starts another node in a cluster, and waits until it is ready and has reported its name.
func (a *API) AddNode() {
	a.t.Helper()
	a.AddNodeOf(cluster.Architecture(runtime.GOARCH))
}

// AddNodeOf is AddNode for a node of an architecture.
func (a *API) AddNodeOf(architecture cluster.Architecture) {
	a.t.Helper()
	ready := func() int {
		nodes, err := a.Controller.Nodes(a.t.Context())
		require.NoError(a.t, err)
		return len(slices.DeleteFunc(nodes, func(n cluster.Node) bool { return n.State != cluster.NodeReady || n.Hostname == "" }))
	}
	before := ready()
	a.launch(a.hub, architecture)
	a.Until("the node is ready", func() bool { return ready() > before })
}

// halves are a controller: its use cases and its reconciler.
type halves struct {
	*usecase.Controller
	*reconciler.Reconciler
}

// Receive gives each half its frames.
func (h halves) Receive(ctx context.Context, f ssntp.Frame) {
	h.Controller.Receive(ctx, f)
	h.Reconciler.Receive(ctx, f)
}

func (a *API) issue(subject certs.Subject) func() (*tls.Certificate, error) {
	a.t.Helper()
	pair, err := a.Authority.Issue(subject)
	require.NoError(a.t, err)
	return func() (*tls.Certificate, error) { return pair.TLS(), nil }
}

// peer is a connection to the hub.
func (a *API) peer(hub string, certificate func() (*tls.Certificate, error), handler ssntp.Handler) ssntp.ClientConfig {
	return ssntp.ClientConfig{Addresses: []string{hub}, Certificate: certificate, Roots: a.Authority.Pool(), Handler: handler}
}

// schedule runs a scheduler and returns its address.
func (a *API) schedule() string {
	a.t.Helper()
	service, err := scheduler.New(scheduler.Config{
		Server: ssntp.ServerConfig{Certificate: a.issue(certs.Node(ssntp.NewID(), ssntp.RoleScheduler, "127.0.0.1")), Roots: a.Authority.Pool()},
		Settle: time.Nanosecond,
	})
	require.NoError(a.t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(a.t, err)
	a.background(func(ctx context.Context) error { return service.Run(ctx, listener) })
	return listener.Addr().String()
}

// Clinging begins the names of virtual machines that do not let go of a volume when they are first
// asked to.
const Clinging = "clinging"

// These begin the names of containers whose image cannot be pulled.
const (
	Unpullable = "unpullable" // the registry does not answer
	Denied     = "denied"     // it wants a login
	NotFor     = "not-"       // it lacks the architecture that follows; "not-any" lacks all
)

// launch runs a launcher for both roles, in zone a.
func (a *API) launch(hub string, architecture cluster.Architecture) {
	a.t.Helper()
	certificate := a.issue(certs.Node(ssntp.NewID(), ssntp.RoleAgent|ssntp.RoleNetAgent))
	link, err := launcher.NewLink(a.peer(hub, certificate, nil))
	require.NoError(a.t, err)
	streams := stream.Dialer{Roots: a.Authority.Pool, Certificate: certificate}
	transport := streams.HTTP()
	a.t.Cleanup(transport.CloseIdleConnections)
	images, err := imagecache.Open(filepath.Join(a.t.TempDir(), "node-images"), 1<<30, &http.Client{Transport: transport})
	require.NoError(a.t, err)
	volumes, err := local.Open(filepath.Join(a.t.TempDir(), "node-volumes"))
	require.NoError(a.t, err)
	bin, err := trash.Open(volumes, nil)
	require.NoError(a.t, err)
	a.volumes = append(a.volumes, volumes)
	tasks := worker.New(worker.Config{Volumes: volumes, Trash: bin})
	cncis := simulate.New(simulate.NewEngine(simulate.Config{Kind: cluster.KindCNCI}))
	machines := simulate.New(simulate.NewEngine(simulate.Config{Kind: cluster.KindVM, Failures: []simulate.Failure{
		{Name: Clinging + "*", Step: simulate.Detach, Err: fmt.Errorf("%w: the guest does not let go of it", cluster.ErrConflict), Times: 1},
	}}))
	foreign := cluster.WithCause(fmt.Errorf("%w: no image for %s", cluster.ErrInvalid, architecture), cluster.CauseArchitecture)
	containers := simulate.New(simulate.NewEngine(simulate.Config{Failures: []simulate.Failure{
		{Name: Unpullable + "*", Step: simulate.Create, Err: cluster.WithCause(cluster.ErrUnavailable, cluster.CausePull)},
		{Name: NotFor + string(architecture) + "*", Step: simulate.Create, Err: foreign},
		{Name: NotFor + "any*", Step: simulate.Create, Err: foreign},
		{Name: Denied + "*", Step: simulate.Create, Err: cluster.WithCause(cluster.ErrInvalid, cluster.CauseLogin)},
	}}))
	service, err := launcher.New(launcher.Config{
		Link: link, Directory: a.t.TempDir(), Network: silentNetwork{}, Hostname: "simulated", Version: "test", Architecture: architecture,
		Labels:     map[string]string{"zone": "a"},
		Drivers:    []driver.Driver{grantingDriver{containers, a}, machines, agents{Driver: cncis, api: a, hub: hub}},
		Statistics: 50 * time.Millisecond, Streams: streams, Images: images, Storage: volumes,
		Trash:    bin,
		Worker:   backupWorker{tasks, &a.Repositories, filecopy.Directory(a.t.TempDir())},
		Restored: tasks,
		Secrets:  client.Node{Transport: transport}.Secrets,
		Login:    client.Node{Transport: transport}.Login,
	})
	require.NoError(a.t, err)
	a.background(service.Run)
}

// Files returns the directory with the files of a volume, given by its id.
func (a *API) Files(volume string) string {
	a.t.Helper()
	for _, volumes := range a.volumes {
		if place, err := volumes.Find(a.t.Context(), volume); err == nil {
			return place.Directory
		}
	}
	a.t.Fatalf("no node has volume %s", volume)
	return ""
}

// silentNetwork is a node's network that is always as wanted.
type silentNetwork struct{}

func (silentNetwork) Apply(context.Context, network.Node) (network.NodeFacts, error) {
	return network.NodeFacts{Underlay: netip.MustParseAddr("192.0.2.7"), MTU: 1450}, nil
}

func (silentNetwork) Remove(context.Context) error { return nil }

// agents runs CNCIs whose agents say that everything is as wanted.
type agents struct {
	*simulate.Driver
	api *API
	hub string
}

func (d agents) Start(ctx context.Context, id string) error {
	parsed, err := ssntp.ParseID(id)
	if err != nil {
		return err
	}
	agent := &agent{id: id, api: d.api}
	link, err := ssntp.NewClient(d.api.peer(d.hub, d.api.issue(certs.Node(parsed, ssntp.RoleCNCIAgent)), agent))
	if err != nil {
		return err
	}
	agent.link = link
	d.api.agents.Store(id, agent)
	d.api.background(func(ctx context.Context) error {
		// A simulated stop leaves the agent running, until its CNCI starts again.
		if err := link.Run(ctx); !errors.Is(err, ssntp.ErrSuperseded) {
			return err
		}
		return nil
	})
	return d.Driver.Start(ctx, id)
}

type agent struct {
	id     string
	link   *ssntp.Client
	api    *API
	wanted atomic.Pointer[payload.CNCI]
}

func (a *agent) Connected(ctx context.Context, _ ssntp.Identity, _ bool) { a.report(ctx, 0, true) }

func (a *agent) Disconnected(context.Context, error) {}

func (a *agent) Receive(ctx context.Context, f ssntp.Frame) {
	if wanted, err := payload.Decode[payload.Configure](f.Payload); err == nil && wanted.CNCI != nil {
		a.wanted.Store(wanted.CNCI)
		a.report(ctx, wanted.CNCI.Revision, false)
	}
}

func (a *agent) report(ctx context.Context, revision uint64, connected bool) {
	data, err := payload.Encode(a.probed(payload.CNCIState{CNCI: a.id, Revision: revision, Underlay: netip.MustParseAddr("192.0.2.8"), Connected: connected}))
	if err == nil {
		// a lost report is asked for again
		_ = a.link.Send(ctx, ssntp.Frame{Operand: ssntp.ConcentratorState, Payload: data})
	}
}

// background runs something until the test ends.
func (a *API) background(run func(context.Context) error) {
	ctx, stop := context.WithCancel(context.Background())
	var group sync.WaitGroup
	group.Go(func() {
		if err := run(ctx); err != nil {
			a.t.Error(err)
		}
	})
	a.t.Cleanup(func() {
		stop()
		group.Wait()
	})
}
