package web_test

import (
	"archive/zip"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

const (
	mainField = "Compose file or manifest"
	envField  = "Variables (.env)"
)

// composeService returns a Compose service whose updates complete at once.
func composeService(name, image string, lines ...string) string {
	lines = append([]string{"image: " + image, "deploy: {update_config: {monitor: 1ms}}"}, lines...)
	return "  " + name + ":\n    " + strings.Join(lines, "\n    ") + "\n"
}

func newProject(u *webtest.User, name, text string) *webtest.Form {
	return u.Form(u.Get("/t/blue/new/project")).Fill("Project name", name).Fill(mainField, text)
}

// finished reloads a progress page until it has an outcome.
func finished(t *testing.T, c *webtest.Cluster, u *webtest.User, p webtest.Page) webtest.Page {
	t.Helper()
	if !strings.HasSuffix(p.Path, "/progress") {
		t.Fatalf("nothing was started: %s has status %d: %s", p.Path, p.Status, p.Problem())
	}
	c.Until("the end of the operation", func() bool {
		p = u.Get(p.Path).Expect(t, http.StatusOK)
		return strings.Contains(p.HTML, `id="outcome"`)
	})
	return p
}

func deployPlan(t *testing.T, c *webtest.Cluster, u *webtest.User, plan webtest.Page) webtest.Page {
	t.Helper()
	return finished(t, c, u, u.Form(plan).Press("Deploy")).Expect(t, http.StatusOK, "was deployed")
}

func pressButton(t *testing.T, u *webtest.User, p webtest.Page, label string) webtest.Page {
	t.Helper()
	at := slices.IndexFunc(p.Buttons(), func(b webtest.Button) bool { return b.Label == label })
	if at < 0 {
		t.Fatalf("%s has no button %q", p.Path, label)
	}
	return u.Post(p.Buttons()[at].Action, p.Buttons()[at].Fields...)
}

func lacking(t *testing.T, p webtest.Page, fragments ...string) webtest.Page {
	t.Helper()
	for _, fragment := range fragments {
		if strings.Contains(p.HTML, fragment) {
			t.Errorf("%s has %q", p.Path, fragment)
		}
	}
	return p
}

func TestDeployWithFilesAndSecrets(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	u := c.Serve(c.As(cluster.RoleMember, apiservertest.Blue))
	const logo, conf = "\x89PNG\x00\r\n", "\r\nlisten 80;\r\n"
	text := "services:\n" + composeService("web", "nginx:${TAG}", `ports: ["8080:80"]`, "secrets: [token]",
		"volumes: [./logo.png:/logo.png:ro, ./conf/site.conf:/site.conf:ro]") + "secrets:\n  token: {environment: TOKEN}\n"

	// Each refusal keeps everything.
	p := newProject(u, "shop", text+"oops: [").Fill(envField, "TAG=1\nTOKEN=hush\n").Choose("Add files", "logo.png", logo).Press("Show plan")
	lacking(t, p.Expect(t, http.StatusUnprocessableEntity, `href="#line-0-`, "oops: [", "logo.png"), "hush", `name="deploy"`)
	p = lacking(t, u.Form(p).Fill(mainField, text).Press("Show plan"), "hush")
	p.Expect(t, http.StatusUnprocessableEntity, "TOKEN=&lt;entered:2&gt;")
	plan := u.Form(p).Choose("Upload the file conf/site.conf", "any.conf", conf).Press("Show plan")
	lacking(t, plan, "hush").Expect(t, http.StatusOK, "Plan for shop", ">shop-web<", ">nginx:1<", ">8080:80<", "ciao compose -p shop up")

	// Another session lacks the draft, and so does another tenant.
	c.Serve(u.Client).Form(plan).Press("Deploy").Expect(t, http.StatusUnprocessableEntity, "Upload the file logo.png", "enter the value again")
	c.AsOwner(apiservertest.Green).Form(plan).Press("Deploy").Expect(t, http.StatusNotFound)
	if all := made(u.Client.Services(t.Context()))(t); len(all) > 0 {
		t.Fatalf("%s exists before its confirmation", all[0].Name)
	}

	u.Form(plan).Press("Deploy") // a double click
	deployPlan(t, c, u, plan).Expect(t, http.StatusOK, `id="addresses"`, ":8080</a>")
	lacking(t, u.Get("/t/blue/projects/shop"), "hush").Expect(t, http.StatusOK, "Version 1, from", "nginx:${TAG}", "See the result", `id="survival-shop-`)
	packed := u.Get("/t/blue/projects/shop/files.zip").HTML
	archive := made(zip.NewReader(strings.NewReader(packed), int64(len(packed))))(t)
	for name, want := range map[string]string{"compose.yaml": text, "logo.png": logo, "conf/site.conf": conf, ".env": "TAG=1\nTOKEN=" + cluster.Withheld + "\n"} {
		if got := string(made(fs.ReadFile(archive, "shop/"+name))(t)); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}

	edit := u.Form(u.Get("/t/blue/projects/shop/edit"))
	lacking(t, edit.Press("Show plan"), `id="changes"`).Expect(t, http.StatusOK, "No service, volume or secret changes")
	plan = edit.Fill(envField, strings.Replace(edit.Value(envField), "TAG=1", "TAG=2", 1)).Press("Show plan")
	plan.Expect(t, http.StatusOK, ">image</code>", "its instances are replaced", "TAG=1</del>", "TAG=2</ins>")
	u.Form(plan).Fill(envField, "TAG=3\nTOKEN=other").Press("Deploy").Expect(t, http.StatusConflict, "since the plan was shown")

	viewer := c.Serve(c.As(cluster.RoleViewer, apiservertest.Blue))
	lacking(t, viewer.Get("/t/blue/projects/shop").Expect(t, http.StatusOK, "Version 1, from"), "${TAG}", "site.conf", "/edit", "/progress")
	green := c.AsOwner(apiservertest.Green)
	for _, path := range []string{"edit", "progress", "files.zip"} {
		viewer.Get("/t/blue/projects/shop/"+path).Expect(t, http.StatusForbidden)
		lacking(t, green.Get("/t/green/projects/shop/"+path), "${TAG}", "was deployed", "shop/compose.yaml")
	}
	for _, path := range []string{"edit", "stop", "start", "restart", "forget", "cancel"} {
		viewer.Post("/t/blue/projects/shop/"+path, "confirmed", "yes").Expect(t, http.StatusForbidden)
	}
}

func TestEditNeverOverwritesAnother(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	ann := c.Serve(c.Anonymous().WithToken(c.Session("ann", cluster.RoleMember, apiservertest.Blue)))
	bob := c.AsOwner(apiservertest.Blue)
	text := "services:\n" + composeService("web", "nginx:${TAG}", "scale: 0")
	deployPlan(t, c, bob, newProject(bob, "shop", text).Fill(envField, "TAG=1\n").Press("Show plan"))
	newProject(bob, "shop", text).Fill(envField, "TAG=1\n").Press("Show plan").Expect(t, http.StatusUnprocessableEntity, "Replace the existing project")

	plan := bob.Form(bob.Get("/t/blue/projects/shop/edit")).Fill(mainField, text+"# bob's\n").Press("Show plan")
	deployPlan(t, c, ann, ann.Form(ann.Get("/t/blue/projects/shop/edit")).Fill(envField, "TAG=2\n").Press("Show plan"))
	refused := bob.Form(plan).Press("Deploy").Expect(t, http.StatusConflict, "ann@blue has deployed", "TAG=2</ins>", "# bob&#39;s")
	refused = bob.Form(refused).Press("Show plan").Expect(t, http.StatusConflict, "ann@blue has deployed")
	deployPlan(t, c, bob, bob.Form(refused).Tick("Continue from version 2").Press("Show plan"))
	bob.Get("/t/blue/projects/shop").Expect(t, http.StatusOK, "Version 3", "# bob&#39;s", "nginx:2")

	made(bob.Client.ScaleService(t.Context(), "shop-web", api.ScaleService{Count: 1}))(t)
	page := bob.Get("/t/blue/projects/shop").Expect(t, http.StatusOK, `id="drift"`, "differs from the files")
	pressButton(t, bob, page, "Deploy again").Expect(t, http.StatusOK, `id="reverts"`)
}

func TestReadOnlyFolderIsNoDataToLose(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	u := c.AsOwner(apiservertest.Blue)
	text := "services:\n" + composeService("web", "nginx", "volumes: [./html:/www:ro]")
	deployPlan(t, c, u, newProject(u, "shop", text).Fill("Path of a new file", "html/a").Fill("Content of the new file", "1").Press("Show plan"))
	page := u.Get("/t/blue/projects/shop").Expect(t, http.StatusOK, "copy of shop-")
	lacking(t, pressButton(t, u, page, "Delete services…").Expect(t, http.StatusOK, "Delete 1 service"), "the ephemeral")
}

func TestLossesNeedAChoice(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	u := c.AsOwner(apiservertest.Blue)
	web := "services:\n" + composeService("web", "nginx", "scale: 0")
	deployPlan(t, c, u, newProject(u, "shop", web+composeService("db", "simulated/volume:1")).Press("Show plan"))
	p := u.Form(u.Get("/t/blue/projects/shop/edit")).Fill(mainField, web).Press("Show plan")
	lacking(t, p.Expect(t, http.StatusOK, "no longer in the files: shop-db"), ">delete<", `value="force"`)
	p = u.Form(p).Tick("Remove orphans").Press("Show plan").Expect(t, http.StatusUnprocessableEntity, ">delete<", `id="lost"`)
	p = u.Form(p).Tick("Force").Press("Show plan").Expect(t, http.StatusOK, `id="lost"`, "up --force --remove-orphans")
	deployPlan(t, c, u, p)
	if all := made(u.Client.Services(t.Context()))(t); len(all) != 1 {
		t.Errorf("%d services are left", len(all))
	}
}

func TestProjectLifecycle(t *testing.T) {
	t.Parallel()
	for format, text := range map[string]string{
		"compose": "services:\n" + composeService("web", "nginx"),
		"manifest": "name: shop\nworkloads:\n- {name: web, kind: container, image: nginx}\n" +
			"services:\n- {name: shop-web, workload: web, update: {stable: 0s}}\n",
	} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			c := webtest.New(t)
			u := c.AsOwner(apiservertest.Blue)
			press := func(labels ...string) webtest.Page {
				t.Helper()
				p := u.Get("/t/blue/projects/shop")
				for _, label := range labels {
					p = pressButton(t, u, p, label)
				}
				return p
			}
			instance := func() api.Instance { return made(u.Client.Instance(t.Context(), "shop-web-1"))(t) }
			deleteServices := func() {
				press("Delete services…", "Delete 1 service")
				c.Until("the deletion", func() bool { return len(made(u.Client.Services(t.Context()))(t)) == 0 })
			}
			deployPlan(t, c, u, newProject(u, "shop", text).Press("Show plan"))
			finished(t, c, u, press("Stop…", "Stop 1 service")).Expect(t, http.StatusOK, "was stopped")
			for _, path := range []string{"", "/shop", "/shop/progress"} {
				lacking(t, u.Get("/t/blue/projects"+path).Expect(t, http.StatusOK, ">stopped</span>"), ">degraded</span>")
			}
			stopped := instance()
			finished(t, c, u, press("Start")).Expect(t, http.StatusOK, "was started")
			started := instance()
			finished(t, c, u, press("Restart…", "Restart 1 service")).Expect(t, http.StatusOK, "was restarted")
			now := instance()
			if stopped.State != cluster.Stopped || started.State != cluster.Active || now.ID != stopped.ID || now.Revision == started.Revision {
				t.Errorf("stopped %+v\nstarted %+v\nrestarted %+v", stopped, started, now)
			}
			deleteServices()
			question := press("Forget…").Expect(t, http.StatusOK, "download them first")
			deployPlan(t, c, u, press("Deploy again"))
			pressButton(t, u, question, "Forget project").Expect(t, http.StatusConflict, "its files were kept")
			deleteServices()
			press("Forget…", "Forget project").Expect(t, http.StatusOK, "No projects yet")
		})
	}
}

func TestFailedAndInterruptedDeployments(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	u := c.AsOwner(apiservertest.Blue)
	// A service that another one awaits never counts as up while it runs.
	awaiting := func(name string) string {
		return composeService("second", "busybox", "depends_on: {"+name+": {condition: service_completed_successfully}}")
	}
	plan := newProject(u, "broken", "services:\n"+composeService("app", "busybox", `command: [exit, "3"]`)+awaiting("app")).Press("Show plan")
	finished(t, c, u, u.Form(plan).Press("Deploy")).Expect(t, http.StatusOK, `href="/t/blue/services/broken-app/log">Log of app`)
	u.Get("/t/blue/projects/broken").Expect(t, http.StatusOK, "The last deployment has failed", "service app", "can also be rolled back")

	text := "services:\n" + composeService("first", "busybox") + awaiting("first")
	progress := u.Form(newProject(u, "slow", text).Press("Show plan")).Press("Deploy").Path
	c.Until("the wait", func() bool { return strings.Contains(u.Get(progress).HTML, "waiting for first to complete") })
	u.Get("/t/blue/projects/slow").Expect(t, http.StatusOK, "Follow the progress")
	u.Post("/t/blue/projects/slow/start").Expect(t, http.StatusConflict, "has not finished")
	c.Site.Close()
	c.Site = webtest.NewSite(t)
	page := c.Serve(u.Client).Get(progress).Expect(t, http.StatusOK, "The last deployment was interrupted", "Deploy again")
	lacking(t, page, "/progress")

	made(u.Client.PauseService(t.Context(), "slow-second"))(t)
	u.Post("/t/blue/projects/slow/start").Expect(t, http.StatusOK, "has failed continues", "Start 2 services")
}

func TestDeployFormRefusesBadInput(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	u := c.AsOwner(apiservertest.Blue)
	hostile := webtest.Markup + webtest.Controls
	text := "\nservices:\n" + composeService("web", "nginx", "env_file: ['"+strings.ReplaceAll(webtest.Markup, "'", "''")+"']")
	for name, form := range map[string]*webtest.Form{
		"in each field": newProject(u, hostile, hostile).Fill(envField, hostile).Fill("Profiles", hostile).
			Fill("Path of a new file", hostile).Fill("Content of the new file", hostile).Choose("Add files", webtest.Markup, hostile),
		"as a missing file": newProject(u, "shop", text),
		"too large":         newProject(u, "shop", text).Choose("Add files", webtest.Markup, strings.Repeat("x", 8<<20+1)),
		"build":             newProject(u, "shop", "services: {web: {build: .}}"),
		"empty":             newProject(u, "", ""),
	} {
		p := form.Press("Show plan")
		checkText(t, name, p)
		if p.Status < 400 || p.Status >= 500 || p.Problem() == "" || u.Form(p).Value(mainField) != form.Value(mainField) {
			t.Errorf("%s: status %d, problem %q, text %q", name, p.Status, p.Problem(), u.Form(p).Value(mainField))
		}
	}
	made(u.Client.CreateVolume(t.Context(), api.CreateVolume{Name: "data", SizeMiB: 1, Project: "old"}))(t)
	u.Get("/t/blue/projects/old").Expect(t, http.StatusOK, "No files are stored", `href="/t/blue/new/project?name=old"`)
}

func TestPlanNamesURLsAndLostProtections(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	u := c.Serve(c.As(cluster.RoleMember, apiservertest.Blue))
	text := "services:\n" + composeService("web", "nginx", "x-ciao: {host: a.example, port: 80}")
	deployPlan(t, c, u, newProject(u, "shop", text).Press("Show plan").Expect(t, http.StatusOK, "https://a.example, open to everybody"))
	made(u.Client.SetRoutes(t.Context(), "shop-web", []cluster.Route{{Host: "a.example", Port: 80, Allow: []string{"10.0.0.0/8"}}}))(t)

	const warning = "becomes open to everybody"
	newProject(u, "shop", text).Press("Show plan").Expect(t, http.StatusUnprocessableEntity, "if you allowed it", warning)
	plan := u.Form(u.Get("/t/blue/projects/shop/edit")).Press("Show plan").Expect(t, http.StatusOK, `id="warnings"`, warning)
	deployPlan(t, c, u, plan).Expect(t, http.StatusOK, warning)
}
