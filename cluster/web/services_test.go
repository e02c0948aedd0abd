package web_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

const appPage = "/t/blue/services/app"

// app is a cluster with the service app, which updates without a pause.
type app struct {
	*webtest.User
	cluster *webtest.Cluster
	t       *testing.T
}

func withApp(t *testing.T, put api.PutService, recipe api.CreateWorkload) app {
	t.Parallel()
	c := webtest.New(t)
	a := app{c.AsOwner(apiservertest.Blue), c, t}
	recipe.Name, put.Workload, put.Recipe, put.Update.Stable = "app", "app", &recipe, new(cluster.Duration)
	made(a.Client.PutService(t.Context(), "app", put))(t)
	a.settle()
	return a
}

func container(image string) api.CreateWorkload {
	return api.CreateWorkload{Name: "app", Kind: cluster.KindContainer, Image: image, Environment: map[string]string{"PASSWORD": webtest.Password}}
}

func (a app) settle() {
	a.t.Helper()
	s := made(a.Client.Service(a.t.Context(), "app"))(a.t)
	made(a.Client.WaitServices(a.t.Context(), []client.ServiceGoal{{Name: "app", Revision: s.Revision}}, nil))(a.t)
}

func (a app) amend(recipe api.CreateWorkload) {
	a.t.Helper()
	made(a.Client.PutService(a.t.Context(), "app", api.PutService{Workload: "app", Recipe: &recipe, Amend: true}))(a.t)
}

func (a app) current() api.ServiceRevision {
	a.t.Helper()
	all := made(a.Client.ServiceRevisions(a.t.Context(), "app"))(a.t)
	return all[slices.IndexFunc(all, func(r api.ServiceRevision) bool { return r.State == api.RevisionCurrent })]
}

// press sends the form of a button, with some fields replaced or added.
func (a app) press(p webtest.Page, label string, edits ...string) webtest.Page {
	a.t.Helper()
	for _, b := range p.Buttons() {
		if b.Label != label {
			continue
		}
		for i := 0; i < len(b.Fields); i += 2 {
			if at := slices.Index(edits, b.Fields[i]); at < 0 || at%2 == 1 {
				edits = append(edits, b.Fields[i], b.Fields[i+1])
			}
		}
		return a.Post(b.Action, edits...)
	}
	a.t.Fatalf("%s has no button %q: %s", p.Path, label, p.Problem())
	return p
}

func TestServiceEditChangesOnlyWhatWasTyped(t *testing.T) {
	recipe := container("simulated/volume:1")
	recipe.Environment = map[string]string{"PEM": "\na\r\nb\n", "QUOTES": `it's "so" #1`, "A:b": "</textarea>&amp;"}
	recipe.Requirements = api.Requirements{VCPUs: 0.125, MemoryMiB: 100, Pids: 9, Limits: api.Limits{VCPUs: 1.5}}
	recipe.Volumes, recipe.StopGrace, recipe.OnExit = []api.VolumeSpec{{SizeMiB: 1, Target: "/anonymous"}}, "0s", cluster.StayExited
	recipe.Files, recipe.Health = []cluster.File{{Target: "/etc/a", Content: "a\r\n"}}, &cluster.Health{Command: []string{"exit", "0"}, NoRestart: true}
	a := withApp(t, api.PutService{Project: "shop", Labels: map[string]string{api.ComposeLabel: "shop"}, Aliases: []string{"main"}}, recipe)
	ctx := t.Context()
	made(a.Client.PutService(ctx, "twin", api.PutService{Workload: "app", Project: "shop", Count: new(0)}))(t)
	want, service, instance := a.current().Workload, made(a.Client.Service(ctx, "app"))(t), made(a.Client.Instance(ctx, "app-1"))(t)

	form := a.Get(appPage+"/edit?image=from-a-link").Expect(t, 200, `href="/t/blue/projects/shop/edit"`)
	a.press(form, "Review changes").Expect(t, 200, `id="same"`)
	a.press(form, "Review changes", "memory", "lots").Expect(t, 422, `value="lots"`)
	review := a.press(form, "Review changes", "memory", "200").Expect(t, 200, "memory_mib: 200</ins>", "Instances restart", "service twin")
	review = a.press(review, "Apply changes", "environment", "NEW=1\n"+`QUOTES=it's "so"`).Expect(t, 200, "differ from your last review")
	if a.current().Revision != 1 {
		t.Fatal("a change was applied without its review")
	}
	a.press(review, "Apply changes").Expect(t, 200, "is being updated to revision 2")
	a.settle()

	got := a.current().Workload
	want.Requirements.MemoryMiB, want.Environment["NEW"], want.Environment["QUOTES"], want.Created = 200, "1", `it's "so"`, got.Created
	if !cmp.Equal(got, want) {
		t.Error(cmp.Diff(want, got))
	}
	settings := func(s api.Service) []any { return []any{s.Project, s.Labels, s.Aliases, s.Count, s.Update} }
	if now := made(a.Client.Service(ctx, "app"))(t); !cmp.Equal(settings(now), settings(service)) {
		t.Error(cmp.Diff(settings(service), settings(now)))
	}
	if now := made(a.Client.Instance(ctx, "app-1"))(t); now.ID != instance.ID || len(made(a.Client.Volumes(ctx))(t)) != 1 {
		t.Error("the instance with the image's volume, or its own volume, was replaced")
	}
	if twin := made(a.Client.Service(ctx, "twin"))(t); twin.Revision != 1 {
		t.Errorf("the other service of the workload is at revision %d", twin.Revision)
	}
}

func TestServiceEditMeetsAnother(t *testing.T) {
	a := withApp(t, api.PutService{}, container("app:1"))
	review := a.press(a.Get(appPage+"/edit"), "Review changes", "memory", "200")
	a.amend(container("app:2"))
	merged := a.press(review, "Apply changes").Expect(t, 409, `id="theirs"`, "image: app:2</ins>", `value="app:2"`, `value="200"`)
	review = a.press(merged, "Review changes").Expect(t, 200, "1 line added, 1 removed")
	made(a.Client.ScaleService(t.Context(), "app", api.ScaleService{Count: 2}))(t)
	merged = a.press(review, "Apply changes").Expect(t, 409, "such as the number of instances", `value="200"`)
	a.press(a.press(merged, "Review changes"), "Apply changes").Expect(t, 200, "revision 3", " of 2</b>")
	if w := a.current().Workload; w.Image != "app:2" || w.Requirements.MemoryMiB != 200 {
		t.Errorf("the service has %s and %d MiB", w.Image, w.Requirements.MemoryMiB)
	}
}

func TestServiceLossesNeedConsent(t *testing.T) {
	recipe := container("simulated/volume:1")
	recipe.Drain = cluster.StartFirst // so its instance cannot carry its data over
	a := withApp(t, api.PutService{}, recipe)
	consent := func(p webtest.Page) string {
		_, after, _ := strings.Cut(p.HTML, `name="force" value="`)
		digest, _, _ := strings.Cut(after, `"`)
		return digest
	}
	review := a.press(a.Get(appPage+"/edit"), "Review changes", "environment", "A=1").Expect(t, 200, "Instances are replaced", `id="lost"`, "of app-1")
	review = a.press(review, "Apply changes", "force", "yes").Expect(t, 409, "tick the box", `id="lost"`)
	a.press(review, "Apply changes", "force", consent(review)).Expect(t, 200, "revision 2")
	a.settle()

	question := a.Get(appPage+"/rollback").Expect(t, 200, `id="lost"`, "--to 1 --force")
	a.press(question, "Roll back").Expect(t, 409, "tick the box")
	a.press(question, "Roll back", "force", consent(question)).Expect(t, 200, "rolled back to revision 1")
}

func TestServiceIsRolledBackToAnyRevision(t *testing.T) {
	a := withApp(t, api.PutService{Update: cluster.UpdatePolicy{OnFailure: cluster.PauseOnFailure}}, container("app:1"))
	a.amend(container("app:2"))
	a.settle()
	stale := a.Get(appPage + "/rollback?to=1")
	broken := container("app:3")
	broken.Command, broken.Environment["PASSWORD"] = []string{"exit", "3"}, webtest.Password+"-2"
	a.amend(broken)
	a.cluster.Until("a crash", func() bool {
		i, err := a.Client.Instance(t.Context(), "app-1")
		return err == nil && i.Revision == 3 && i.Restarts > 0
	})
	a.press(stale, "Roll back").Expect(t, 409, "has changed since the question", "image: app:3</del>")
	a.Get(appPage+"/rollback?to=9").Expect(t, 200, "keeps no such revision")
	question := a.Get(appPage+"/rollback?to=1").Expect(t, 200, "image: app:3</del>", "image: app:1</ins>", "Instances are replaced")
	a.press(question, "Roll back").Expect(t, 200, "<h2>Revision 1</h2>")
	a.cluster.Until("the end of the rollback", func() bool {
		s, err := a.Client.Service(t.Context(), "app")
		return err == nil && s.Rollout == cluster.RolloutRolledBack
	})

	const lastWords = `The log of app-1 ended with:</p><pre class="source" translate="no">started`
	expectIn(t, a.Get(appPage).Expect(t, 200, lastWords), "running", "app:3", "app:1")
	a.Get(appPage+"/log").Expect(t, 200, lastWords)
	a.Get(appPage+"/revisions").Expect(t, 200, lastWords, "image: app:2</ins>", "Roll back to revision 2…", webtest.Password+"-2</ins>")
	a.Get("/t/blue/workloads/app").Expect(t, 200, "does not run this definition")
	a.Get(appPage+"/events").Expect(t, 200, "has rolled back to revision 1", "app-1 of workload app was created")

	viewer := a.cluster.Serve(a.cluster.As(cluster.RoleViewer, apiservertest.Blue))
	for _, tab := range []string{"", "/revisions", "/events"} {
		if p := viewer.Get(appPage+tab).Expect(t, 200); strings.Contains(p.HTML, webtest.Password) || strings.Contains(p.HTML, lastWords) {
			t.Errorf("%s shows variables or a log to a viewer", p.Path)
		}
	}
	for _, r := range made(viewer.Client.ServiceRevisions(t.Context(), "app"))(t) {
		if r.Revision == 3 && r.Failure.Log != api.Hidden {
			t.Errorf("a viewer gets the log %q", r.Failure.Log)
		}
	}
	for _, tab := range []string{"/log", "/log/download", "/edit", "/rollback?to=2"} {
		viewer.Get(appPage+tab).Expect(t, http.StatusForbidden)
	}
}

func TestServiceShowsEveryAddress(t *testing.T) {
	recipe := container("app:1")
	recipe.Ports = []api.PortSpec{{Port: 80, Published: 8080}, {Port: 81}}
	a := withApp(t, api.PutService{Aliases: []string{"main"}, Project: "shop"}, recipe)
	p := a.Get(appPage).Expect(t, 200, ":8080</a>", "Port 81/tcp", "<small>only app-1</small>", ">main</span>")
	if n := strings.Count(p.HTML, "Port 80/tcp"); n != 1 {
		t.Errorf("the service's port is listed %d times", n)
	}
}

func TestServiceLogIsMerged(t *testing.T) {
	a := withApp(t, api.PutService{Count: new(2)}, container("app:1"))
	made(a.Client.PutService(t.Context(), "other", api.PutService{Workload: "app"}))(t)
	a.Get(appPage+"/log").Expect(t, 200, "app-1 |</span> started", "app-2 |</span> started")
	a.Get(appPage+"/log?instance=app-2&find=ART").Expect(t, 200, ">1 matching line", `app-2 |</span> st<span class="found">art</span>`)
	a.Get(appPage+"/log?find=app").Expect(t, 200, "No line matches") // names and times are not searched
	a.Get(appPage+"/log?instance=other-1").Expect(t, 200, "No output")
	if file := a.Get(appPage + "/log/download").HTML; strings.Count(file, "| started\n") != 2 || strings.Count(file, "Z app-") != 2 {
		t.Errorf("downloaded %q", file)
	}
	if events := a.Get(appPage+"/events").Expect(t, 200, "app-2"); strings.Contains(events.HTML, "Service other") {
		t.Error("the events include another service's")
	}
	await := awaiter(t, a.User, appPage+"/log")
	await(`"fresh":true`)
	made(a.Client.ScaleService(t.Context(), "app", api.ScaleService{Count: 3}))(t)
	await("app-3 |")
}

func TestRevisionWithoutItsUploadIsUnavailable(t *testing.T) {
	a := withApp(t, api.PutService{}, container("app:1"))
	a.Do(uploadOf(t, a.User, fileSystem(t, 8), nil, "name", "html")).Expect(t, 200)
	mounting := container("app:1")
	mounting.Volumes = []api.VolumeSpec{{Image: "html", SizeMiB: 1, Target: "/html", Ephemeral: true, ReadOnly: true}}
	for _, recipe := range []api.CreateWorkload{mounting, container("app:3"), container("app:4")} {
		a.amend(recipe)
		a.settle()
	}
	a.Get(appPage+"/revisions").Expect(t, 200, "Roll back to revision 2…")
	a.cluster.Until("the upload is deleted", func() bool { return a.Client.DeleteImage(t.Context(), "html") == nil })
	const why = "the files of revision 2 for /html are no longer stored"
	if p := a.Get(appPage+"/revisions").Expect(t, 200, "possible: "+why, "Roll back to revision 1…"); strings.Contains(p.HTML, "Roll back to revision 2") {
		t.Error("an impossible rollback is offered")
	}
	a.Get(appPage+"/rollback?to=2").Expect(t, 200, "of revision 2 for /html")
}

func TestServiceEditCopiesAPublicWorkload(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	a, ctx, public := app{c.AsOwner(apiservertest.Blue), c, t}, t.Context(), container("app:1")
	public.Name, public.Visibility = "shared", cluster.Public
	before := made(c.Client(c.Operator()).CreateWorkload(ctx, public))(t)
	made(a.Client.PutService(ctx, "app", api.PutService{Workload: "shared", Count: new(0)}))(t)
	a.press(a.press(a.Get(appPage+"/edit"), "Review changes", "image", "app:2"), "Apply changes").Expect(t, 200, "revision 2")
	own := made(a.Client.Workload(ctx, a.current().Workload.ID))(t)
	if own.Name == "shared" || own.Visibility != cluster.Private || own.Image != "app:2" || own.Environment["PASSWORD"] != webtest.Password {
		t.Errorf("the service has %+v", own)
	}
	if after := made(a.Client.Workload(ctx, "shared"))(t); after.ID != before.ID || after.Image != "app:1" {
		t.Errorf("the public workload has become %+v", after)
	}
}
