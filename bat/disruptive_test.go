package bat

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
)

// connect returns a cluster with a real API, and the tenant blue.
func connect(t *testing.T) *Cluster {
	a := apiservertest.New(t)
	c, err := Connect(t.Context(), Config{Access: Access{Controller: a.Address, CA: a.CA(), Operator: a.Operator()}, Image: "box"})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

func do(t *testing.T, c *Cluster, test Test) Outcome {
	return Do(t.Context(), c, "suite", test, time.Minute, 1)
}

func TestWhereDisruptiveTestsRun(t *testing.T) {
	c := connect(t)
	_, err := c.Operator.CreatePool(t.Context(), api.CreatePool{Name: "office", Addresses: []string{"192.0.2.16/28"}})
	require.NoError(t, err)
	check := func(where, refusal string) {
		t.Helper()
		o := do(t, c, Test{Disruptive: "breaks things", Run: func(context.Context, *T) {}})
		if (o.Status == Passed) != (refusal == "") || o.Status == Failed || !strings.Contains(o.Reason, refusal) {
			t.Errorf("%s: the test is %s: %s", where, o.Status, o.Reason)
		}
		var pool string
		do(t, c, Test{Run: func(ctx context.Context, t *T) { pool = t.FreePool(ctx, netip.Addr.Is4) }})
		if (pool != "") != (refusal == "") {
			t.Errorf("%s: other tests get the pool %q", where, pool)
		}
	}
	check("an empty joined cluster", "not a local singlevm cluster")
	c.Directory = "/singlevm"
	check("an empty singlevm cluster", "")

	blue := c.Operator.ForTenant("blue")
	_, err = blue.CreateWorkload(t.Context(), c.Sleeper("web"))
	require.NoError(t, err)
	created, err := blue.CreateInstances(t.Context(), api.CreateInstances{Workload: "web", Name: "shop"})
	require.NoError(t, err)
	check("a singlevm cluster in use", "another tenant's instance (shop)")
	c.Disruptive = true
	check("--disruptive", "")
	c.Disruptive = false
	c.tenants.Store(created[0].Tenant, true)
	check("beside another test of the run", "")
}

func TestUserWhoArrivesDuringATestIsSpared(t *testing.T) {
	c := connect(t)
	c.Directory, c.Ciao, c.Singlevm = "/singlevm", "/no/ciao", "/no/singlevm" // running one fails
	blue := c.Operator.ForTenant("blue")
	_, err := blue.CreateWorkload(t.Context(), c.Sleeper("web"))
	require.NoError(t, err)
	for name, act := range map[string]func(context.Context, *T){
		"evacuate":      func(ctx context.Context, t *T) { t.Evacuate(ctx, "n", false) },
		"ciao evacuate": func(ctx context.Context, t *T) { t.Ciao(ctx, "", "evacuate", "--lost", "n") },
		"ciao delete":   func(ctx context.Context, t *T) { t.Ciao(ctx, "", "delete", "node", "n") },
		"singlevm":      func(ctx context.Context, t *T) { t.Singlevm(ctx, "node", "stop", "2") },
		"kill":          func(ctx context.Context, t *T) { t.Kill(ctx, "scheduler") },
	} {
		var tenant string
		o := do(t, c, Test{Disruptive: "breaks things", Run: func(ctx context.Context, t *T) {
			created, err := blue.CreateInstances(ctx, api.CreateInstances{Workload: "web"})
			t.Need(err, "create the user's instance")
			tenant = created[0].Tenant
			c.tenants.Delete(tenant)
			act(ctx, t)
		}})
		if o.Status != Skipped || !strings.Contains(o.Reason, "was about to") {
			t.Errorf("%s: the test is %s: %s", name, o.Status, o.Reason)
		}
		c.tenants.Store(tenant, true) // so that the next test begins
	}
}

func TestRemediesForNodes(t *testing.T) {
	c := &Cluster{nodes: []api.Node{{ID: "a", Hostname: "one"}, {ID: "b", Hostname: "two", Evacuated: true}}}
	c.Directory = "/my cluster"
	c.Singlevm = filepath.Join(t.TempDir(), "singlevm")
	const list = `{"items": [{"number": 1}, {"number": 3, "hostname": "three", "fault": "partitioned"}]}`
	require.NoError(t, os.WriteFile(c.Singlevm, []byte("#!/bin/sh\necho '"+list+"'\n"), 0o755))
	want := []string{
		"node three is partitioned; to undo that, run `sudo singlevm --directory '/my cluster' node heal 3`",
		"node two is evacuated; to undo that, run `ciao uncordon b`",
	}
	if got := c.DisruptedNodes(t.Context()); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestConnectionErrorNamesTheContext(t *testing.T) {
	a := apiservertest.New(t)
	_, err := Connect(t.Context(), Config{Access: Access{Controller: "ftp://", CA: a.CA(), Operator: a.Operator(), Origin: `context "ops"`}})
	if err == nil || !strings.Contains(err.Error(), `check context "ops"`) {
		t.Errorf("got %v", err)
	}
}

func TestUnmarkedTestCannotBreakNodes(t *testing.T) {
	if o := do(t, connect(t), Test{Run: func(_ context.Context, t *T) { t.UncordonAtEnd("node") }}); !strings.Contains(o.Reason, "Disruptive") {
		t.Errorf("the test is %s: %s", o.Status, o.Reason)
	}
}

// TestUserIsNeverAnOperator matters because the tests send as a user what must be refused.
func TestUserIsNeverAnOperator(t *testing.T) {
	c := connect(t)
	c.Users = []User{{Certificate: c.Access.Operator}}
	var err error
	o := do(t, c, Test{Run: func(ctx context.Context, t *T) {
		_, user := t.User(ctx)
		_, err = user.ClearEvents(ctx)
	}})
	if o.Status != Passed || !errors.Is(err, cluster.ErrPermission) {
		t.Errorf("the test is %s (%s), and clearing the events gave %v", o.Status, o.Reason, err)
	}
}

func TestSweepSparesUsersTenants(t *testing.T) {
	c := connect(t)
	for _, name := range []string{"bat-cave", "bat-mobile-team-1", c.Run + "-tenant-7", "bat-verify-tenant-1"} {
		_, err := c.Operator.CreateTenant(t.Context(), api.CreateTenant{Name: name})
		require.NoError(t, err)
	}
	n, err := c.Sweep(t.Context(), Prefix)
	require.NoError(t, err)
	left, err := c.Operator.Tenants(t.Context())
	require.NoError(t, err)
	if n != 2 || !slices.ContainsFunc(left, func(t api.Tenant) bool { return t.Name == "bat-cave" }) {
		t.Errorf("deleted %d tenants, and left %v", n, left)
	}
}
