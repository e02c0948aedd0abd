package web_test

import (
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// symptom is what the overview must show about a bad state.
type symptom struct {
	cause   cluster.Cause
	says    string // a part of the sentence
	page    string // of the next step, below the tenant's
	command string // of the next step, after its options
}

var (
	concernRow = regexp.MustCompile(`(?s)<li id="c-[^"]*".*?</li>`)
	nextStep   = regexp.MustCompile(`<div><a href="([^"]*)">.*</a> <code>ciao (.*)</code></div>`)
)

// shownIn returns the address of the next step, if an overview has the symptom.
func (s symptom) shownIn(overview webtest.Page) (next string, found bool) {
	for _, row := range concernRow.FindAllString(overview.HTML, -1) {
		row = html.UnescapeString(row)
		step := nextStep.FindStringSubmatch(row)
		if step != nil && strings.Contains(row, "-"+string(s.cause)+`">`) && strings.Contains(row, s.says) &&
			strings.HasSuffix(step[1], s.page) && strings.HasSuffix(step[2], s.command) {
			return step[1], true
		}
	}
	return "", false
}

// tenantAt is a tenant of its own for one case.
type tenantAt struct {
	*webtest.User
	t  *testing.T
	id string
}

func newTenant(t *testing.T, c *webtest.Cluster, name string) tenantAt {
	tenant, err := c.Controller.CreateTenant(t.Context(), usecase.TenantRequest{Name: name})
	require.NoError(t, err)
	return tenantAt{c.AsOwner(tenant.ID), t, tenant.ID}
}

func (a tenantAt) must(_ any, err error) { a.t.Helper(); require.NoError(a.t, err) }

func tinyWorkload(name string, command ...string) api.CreateWorkload {
	return api.CreateWorkload{
		Name: name, Kind: cluster.KindContainer, Image: "app:1", Command: command, StopGrace: "0s", Requirements: api.Requirements{VCPUs: 0.01, MemoryMiB: 8},
	}
}

func unhealthyWorkload(name string) api.CreateWorkload {
	w := tinyWorkload(name)
	w.Image, w.Health = "app:2", &cluster.Health{Port: 80, Path: apiservertest.FailingPath}
	return w
}

func (a tenantAt) run(w api.CreateWorkload) []api.Instance {
	a.must(a.Client.CreateWorkload(a.t.Context(), w))
	created, err := a.Client.CreateInstances(a.t.Context(), api.CreateInstances{Workload: w.Name, Name: w.Name})
	require.NoError(a.t, err)
	return created
}

func (a tenantAt) serve(w api.CreateWorkload, request api.PutService) {
	request.Workload, request.Recipe, request.Update.Stable = w.Name, &w, new(cluster.Duration)
	a.must(a.Client.PutService(a.t.Context(), w.Name, request))
}

func (a tenantAt) serveAndWait(w api.CreateWorkload, request api.PutService) {
	a.serve(w, request)
	a.must(a.Client.WaitServices(a.t.Context(), []client.ServiceGoal{{Name: w.Name, Revision: 1}}, nil))
}

// breakUpdate ships a second revision of app that fails its check.
func (a tenantAt) breakUpdate(policy cluster.UpdatePolicy) {
	a.serveAndWait(tinyWorkload("app"), api.PutService{})
	a.serve(unhealthyWorkload("app"), api.PutService{Update: policy})
}

// TestOverviewShowsFailures causes the failures that need no broken machine, on a running cluster.
func TestOverviewShowsFailures(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	const second = cluster.Duration(time.Second)
	limit := func(a tenantAt) {
		a.must(c.Client(c.Operator()).UpdateQuota(t.Context(), a.id, api.UpdateQuota{Limits: map[string]string{"instances": "1"}}))
	}
	cases := []struct {
		name  string
		cause func(tenantAt)
		symptom
	}{
		{"paused", func(a tenantAt) {
			a.breakUpdate(cluster.UpdatePolicy{Deadline: second, OnFailure: cluster.PauseOnFailure})
		},
			symptom{cluster.CauseUpdateFailed, "the update to revision 2 has failed, and is paused: after 1s, app-1", "/services/app/log", "explain service app"}},
		{"rolled-back", func(a tenantAt) {
			a.serveAndWait(tinyWorkload("app"), api.PutService{})
			w := unhealthyWorkload("app")
			w.Command, w.OnExit = []string{"exit", "1"}, cluster.StayExited // fails before any deadline
			a.serve(w, api.PutService{})
		}, symptom{cluster.CauseRolledBack, "was rolled back to revision 1: revision 2 failed", "/services/app/log", "explain service app"}},
		{"trying", func(a tenantAt) { a.breakUpdate(cluster.UpdatePolicy{}) },
			symptom{cluster.CauseCheck, "0 of 1 ready; the update to revision 2 is failing; app-1 is unhealthy", "/services/app/log", "logs app-1"}},
		{"failed", func(a tenantAt) {
			a.serve(unhealthyWorkload("app"), api.PutService{Update: cluster.UpdatePolicy{Deadline: second}})
		},
			symptom{cluster.CauseUpdateFailed, "the start of revision 1 has failed", "/services/app/log", "explain service app"}},
		{"crash-loop", func(a tenantAt) { a.serve(tinyWorkload("app", "exit", "1"), api.PutService{}) },
			symptom{cluster.CauseCrashLoop, "app-1 keeps exiting", "/services/app/log", "logs app-1"}},
		{"pull", func(a tenantAt) { a.serve(tinyWorkload(apiservertest.Unpullable), api.PutService{}) },
			symptom{cluster.CausePull, "cannot pull its image", "/instances/unpullable-1", "explain instance unpullable-1"}},
		{"login", func(a tenantAt) { a.run(tinyWorkload(apiservertest.Denied)) },
			symptom{cluster.CauseLogin, "was denied its image", "/instances/denied", "explain instance denied"}},
		{"start", func(a tenantAt) { a.run(tinyWorkload("app", "nonsense")) },
			symptom{cluster.CauseStart, "app cannot start: ", "/instances/app", "explain instance app"}},
		{"exit", func(a tenantAt) { a.run(tinyWorkload("app", "exit", "3")) },
			symptom{cluster.CauseExit, "app has exited with an error", "/instances/app/log", "logs app"}},
		{"check", func(a tenantAt) { a.run(unhealthyWorkload("app")) },
			symptom{cluster.CauseCheck, "app is unhealthy: its simulated health check fails", "/instances/app/log", "logs app"}},
		{"no-room", func(a tenantAt) {
			w := tinyWorkload("app")
			w.Requirements.MemoryMiB = 4 << 20
			a.run(w)
		}, symptom{cluster.CauseNoNode, "app has no node: no node c", "/instances/app", "explain instance app"}},
		{"dependency", func(a tenantAt) {
			a.serve(unhealthyWorkload("db"), api.PutService{})
			a.serve(tinyWorkload("app"), api.PutService{DependsOn: []cluster.Dependency{{Service: "db"}}})
		}, symptom{cluster.CauseDependency, "a dependency has failed: db-1 is not ready", "/services/db", "explain service db"}},
		{"quota", func(a tenantAt) { limit(a); a.run(tinyWorkload("app")) },
			symptom{cluster.CauseFull, "uses 1 of 1 instances", "/quotas", "list quotas"}},
		{"job", func(a tenantAt) {
			a.must(a.Client.PutJob(t.Context(), "report", api.PutJob{Workload: "report", Recipe: new(tinyWorkload("report", "exit", "3"))}))
			a.must(a.Client.StartJob(t.Context(), "report"))
		}, symptom{cluster.CauseFailed, "run 1 has failed", "/jobs/report", "logs job/report"}},
	}
	tenants := map[string]tenantAt{}
	for _, test := range cases {
		tenants[test.name] = newTenant(t, c, test.name)
		test.cause(tenants[test.name])
	}
	for _, test := range cases {
		a, next := tenants[test.name], ""
		c.Until("the overview shows "+test.name, func() (found bool) {
			next, found = test.shownIn(a.Get("/t/" + test.name + "/"))
			return found
		})
		a.Get(next).Expect(t, http.StatusOK)
	}

	trying := tenants["trying"]
	trying.Get("/t/trying/").Expect(t, http.StatusOK, `<span class="sign bad"></span>Problems</span><b>1 <small>(1 instance)</small>`,
		`Active</span><b>0 <small>(&#43;1 with problems)</small>`)
	trying.Get("/t/trying/services").Expect(t, http.StatusOK, `<span class="state bad">updating</span>`)
	trying.Get("/t/trying/instances").Expect(t, http.StatusOK, `<span class="state bad">active</span>`)
	trying.Get("/t/trying/network").Expect(t, http.StatusOK, `app-1<span class="state bad">active</span>`, "not ready")
	trying.must(trying.Client.RollBackService(t.Context(), "app", false))
	trying.must(trying.Client.WaitServices(t.Context(), []client.ServiceGoal{{Name: "app", Revision: 1}}, nil))
	trying.Get("/t/trying/status").Expect(t, http.StatusOK, "Nothing needs attention")
}

func TestDeliberateStatesNeedNoAttention(t *testing.T) {
	t.Parallel()
	a := newTenant(t, webtest.New(t), "calm")
	ctx := t.Context()
	a.serveAndWait(tinyWorkload("app"), api.PutService{})
	a.serveAndWait(tinyWorkload("none"), api.PutService{Count: new(0)})
	stopped, err := a.Client.StopInstance(ctx, "app-1")
	require.NoError(t, err)
	ended := func(i api.Instance, _ bool) (bool, error) {
		return i.State == cluster.Exited || i.State == cluster.Stopped, nil
	}
	a.must(a.Client.Wait(ctx, append(a.run(tinyWorkload("once", "exit", "0")), stopped), ended, nil))
	if p := a.Get("/t/calm/").Expect(t, http.StatusOK, "Problems</span><b>0</b>"); strings.Contains(p.HTML, `id="concerns"`) {
		t.Errorf("the overview has %s", concernRow.FindAllString(p.HTML, -1))
	}
	a.Get("/t/calm/services").Expect(t, http.StatusOK, `<span class="state idle">degraded</span>`)
	a.Get("/t/calm/instances").Expect(t, http.StatusOK, `<span class="state idle">exited</span>`)
}

func TestWaysInThroughAService(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	a := newTenant(t, c, "shop")
	w := tinyWorkload("app")
	w.Ports = []api.PortSpec{{Port: 80, Published: 8080}}
	a.serveAndWait(w, api.PutService{})
	a.must(c.Client(c.Operator()).CreatePool(t.Context(), api.CreatePool{Name: "lab", Addresses: []string{"198.51.100.17"}}))
	a.must(a.Client.CreateExternalIP(t.Context(), api.CreateExternalIP{Instance: "app"}))
	c.Until("the instance's page has both ways in", func() bool {
		p := a.Get("/t/shop/instances/app-1").HTML
		return strings.Contains(p, "http://192.0.2.8:8080") && strings.Contains(p, "198.51.100.17") && !strings.Contains(p, "Not reachable")
	})
	a.Get("/t/shop/instances").Expect(t, http.StatusOK, `href="http://192.0.2.8:8080"`)
	a.Get("/t/shop/network").Expect(t, http.StatusOK, ":8080 → 80/tcp", `<small class="mono">198.51.100.17</small>`)
}

func TestOverviewMentionsUnscheduledBackups(t *testing.T) {
	t.Parallel()
	const hint = `id="no-backups"`
	a := newTenant(t, webtest.New(t), "shop")
	if strings.Contains(a.Get("/t/shop/").Expect(t, http.StatusOK).HTML, hint) {
		t.Error("a tenant without volumes is told about backups")
	}
	a.must(a.Client.CreateVolume(t.Context(), api.CreateVolume{Name: "data", SizeMiB: 1}))
	a.Get("/t/shop/").Expect(t, http.StatusOK, hint)
	a.Get("/t/shop/status").Expect(t, http.StatusOK, "Nothing needs attention")
}
