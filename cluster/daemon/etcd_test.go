package daemon

//test:race push

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdtest"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
	"github.com/ciaocloud/ciao/ssntp/ssntptest"
)

// runTestController runs a whole controller on an etcd cluster, without a scheduler, and returns
// its operator.
func runTestController(t *testing.T, etcd *etcdtest.Cluster) *client.Client {
	t.Helper()
	e := onEtcd(etcd)
	directory, log := t.TempDir(), new(safeBuffer)
	e.Log = log
	e.Config.PKI = config.PKI{Directory: directory, Revoked: filepath.Join(directory, "revoked.pem")}
	e.Config.Scheduler.Addresses = []string{"127.0.0.1:1"}
	e.Config.Controller.Directory, e.Config.Controller.Listen = directory, ssntptest.FreeAddress(t)
	e.Config.Controller.Address = e.Config.Controller.Listen
	authority, err := certs.NewAuthority("test", 0)
	require.NoError(t, err)
	require.NoError(t, authority.Save(e.Config.PKI.CAFile(), e.Config.PKI.CAKeyFile()))
	issue := func(name string, subject certs.Subject) {
		pair, err := authority.Issue(subject)
		require.NoError(t, err)
		require.NoError(t, pair.Save(e.Config.PKI.CertificateFile(name), e.Config.PKI.KeyFile(name)))
	}
	issue(config.ControllerCertificate, certs.Node(ssntp.NewID(), ssntp.RoleController))
	issue(config.APICertificate, certs.Web("127.0.0.1"))
	issue("operator", certs.User("root", api.Admin))
	var both []byte
	for _, name := range []string{e.Config.PKI.CertificateFile("operator"), e.Config.PKI.KeyFile("operator")} {
		part, err := os.ReadFile(name)
		require.NoError(t, err)
		both = append(both, part...)
	}
	operator := filepath.Join(directory, "both.pem")
	require.NoError(t, os.WriteFile(operator, both, 0o600))
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- runController(ctx, e) }()
	t.Cleanup(func() {
		stop()
		require.NoError(t, <-ended)
		if t.Failed() {
			t.Log(log.String())
		}
	})
	c, err := client.New(client.Config{Controller: e.Config.Controller.Listen, Certificate: operator, CA: e.Config.PKI.CAFile()})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

// TestControllerOutlivesMembers: each member of the etcd cluster dies and comes back, and so does
// the one that the controller talks to. Requests go on; nothing that was answered is lost; what is
// recorded by way of a member that has returned reaches the controller.
func TestControllerOutlivesMembers(t *testing.T) {
	require.Slow(t)
	etcd := etcdtest.New(t)
	operator := runTestController(t, etcd)
	require.Eventually(t, "the controller answers", func() bool { _, err := operator.Tenants(t.Context()); return err == nil })
	asked := askOften(t, operator)
	const more = 5
	goesOn := func(when string) {
		t.Helper()
		start, before := time.Now(), asked.answered()
		require.Eventually(t, "requests are answered "+when, func() bool { return asked.answered() >= before+more })
		t.Logf("%d requests were answered within %v %s", more, time.Since(start).Round(time.Millisecond), when)
	}
	goesOn("at first")
	var others []string
	for member := range etcd.Endpoints {
		etcd.Kill(member)
		goesOn(fmt.Sprintf("without member %d", member))
		etcd.Return(member)
		others = append(others, fmt.Sprint("by-way-of-", member))
		recordThrough(t, etcd, member, others[member])
		require.Eventually(t, "the controller sees what was recorded through it", func() bool {
			_, err := operator.Tenant(t.Context(), others[member])
			return err == nil
		})
	}
	others = append(others, asked.end()...)
	all, err := operator.Tenants(t.Context())
	require.NoError(t, err)
	for _, name := range others {
		if !slices.ContainsFunc(all, func(tenant api.Tenant) bool { return tenant.Name == name }) {
			t.Errorf("tenant %s was created, and is not there", name)
		}
	}
}

// asked are the tenants that somebody goes on creating, whether or not the earlier requests are
// answered.
type asked struct {
	t     *testing.T
	stop  context.CancelFunc
	group sync.WaitGroup

	mu      sync.Mutex
	created []string // those that were answered
	refused int
}

func askOften(t *testing.T, operator *client.Client) *asked {
	ctx, stop := context.WithCancel(t.Context())
	a := &asked{t: t, stop: stop}
	a.group.Go(func() {
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		// Bounded, or a busy machine gets requests faster than it can answer them, for ever.
		var open errgroup.Group
		open.SetLimit(3)
		defer open.Wait()
		for i := 0; ctx.Err() == nil; i++ {
			open.Go(func() error { a.ask(ctx, operator, fmt.Sprint("tenant-", i)); return nil })
			<-tick.C
		}
	})
	return a
}

// ask creates a tenant. While a member dies that may be refused, but only as what can be tried
// again.
func (a *asked) ask(ctx context.Context, operator *client.Client, name string) {
	_, err := operator.CreateTenant(ctx, api.CreateTenant{Name: name})
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case err == nil:
		a.created = append(a.created, name)
	case ctx.Err() != nil: // nobody waits for it any more
	case errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrTimeout):
		a.refused++
	default:
		a.t.Errorf("create %s: %v", name, err)
	}
}

func (a *asked) answered() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.created)
}

// end asks for no more, and returns the tenants that were answered.
func (a *asked) end() []string {
	a.stop()
	a.group.Wait()
	a.t.Logf("%d requests were answered, %d refused", len(a.created), a.refused)
	return a.created
}

// recordThrough has another controller, which knows one member only, create a tenant.
func recordThrough(t *testing.T, etcd *etcdtest.Cluster, member int, name string) {
	t.Helper()
	e := onEtcd(etcd)
	e.Config.Controller.Store.Endpoints = etcd.Endpoints[member : member+1]
	// A member that has just returned may cause an election, in which a request is lost or late.
	var state *store.DB
	var err error
	require.Eventually(t, "the store opens through the member", func() bool {
		state, err = e.openStore(t.Context(), slog.New(slog.DiscardHandler))
		return !errors.Is(err, store.ErrUnavailable)
	})
	require.NoError(t, err)
	defer state.Close()
	other, err := usecase.New(usecase.Config{Store: state})
	require.NoError(t, err)
	require.Eventually(t, "etcd answers through the member", func() bool {
		_, err = other.CreateTenant(t.Context(), usecase.TenantRequest{Name: name})
		return !errors.Is(err, cluster.ErrUnavailable)
	})
	if !errors.Is(err, cluster.ErrExists) {
		require.NoError(t, err)
	}
}
