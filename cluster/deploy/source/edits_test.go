package source

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/internal/require"
)

// idle returns the YAML of a Compose service with scale 0, so a deployment has nothing to wait for.
func idle(name, keys string) string {
	return "  " + name + ": {image: '" + name + ":1', scale: 0, " + keys + "}\n"
}

func TestDownForgetsWhatTheMachineHas(t *testing.T) {
	f := newFixture(t)
	down := func(options project.DownOptions, kept bool) {
		t.Helper()
		p, err := project.Open(t.Context(), f.c, "shop", nil)
		require.NoError(t, err)
		require.NoError(t, Down(t.Context(), p.PlanDown(p.Services, options)))
		if _, err := f.c.Source(t.Context(), "shop"); (err == nil) != kept {
			t.Fatalf("after down with %+v, reading the source gives %v", options, err)
		}
	}
	text := "services:\n" + idle("web", "volumes: ['data:/data']") + "volumes: {data: {}}\n"
	f.mustUp(compose.Options{WorkingDir: checkout(t, "compose.yaml", text)}, project.UpOptions{})
	down(project.DownOptions{}, true)
	down(project.DownOptions{Volumes: true}, false)
	f.deploy(uploaded("compose.yaml", "services:\n"+idle("web", "")), Options{})
	down(project.DownOptions{Volumes: true}, true)
}

func TestVersionOfAForgottenSourceIsNotCurrent(t *testing.T) {
	f := newFixture(t)
	text := "services:\n" + idle("web", "environment: [A=$UNSET]")
	local := compose.Options{WorkingDir: checkout(t, "compose.yaml", text)}
	f.mustUp(local, project.UpOptions{})
	old := Of(f.stored())
	require.NoError(t, os.WriteFile(filepath.Join(local.WorkingDir, ".env"), []byte("B=1\n"), 0o600))
	err := f.upDuring(local, func() {
		require.NoError(t, f.c.DeleteSource(t.Context(), "shop"))
		f.deploy(uploaded("compose.yaml", text+"# an edit\n"), Options{Replace: true})
	})
	f.wantKeptEdit(err, "compose.yaml")
	f.refuses(old, Options{}, Remark{Text: "was forgotten"})
}

func TestUpKeepsFolderOfTheWebUI(t *testing.T) {
	f := newFixture(t)
	local := compose.Options{WorkingDir: checkout(t, "compose.yaml", "services:\n"+idle("web", "volumes: ['./html:/www:ro']"), "html/a", "a")}
	f.mustUp(local, project.UpOptions{})
	s := Of(f.stored())
	s.Files = s.Files[:1]
	s.PutText("html/a", strings.Repeat("b", cluster.MaxSourceBytes))
	f.deploy(s, Options{})
	_, err := f.up(local, project.UpOptions{})
	f.wantKeptEdit(err, "copy of html differs from yours")
	f.mustUp(local, project.UpOptions{TakeOver: true})
}

func TestPartialUpShowsDrift(t *testing.T) {
	f := newFixture(t)
	text := "services:\n" + idle("web", "") + idle("db", "") + idle("cache", "")
	local := compose.Options{WorkingDir: checkout(t, "compose.yaml", text)}
	want := func(changed ...string) {
		t.Helper()
		if drift, err := f.c.SourceDrift(t.Context(), "shop"); err != nil || !slices.Equal(drift.Changed, changed) {
			t.Fatalf("the drift is %+v (%v), want %q", drift, err, changed)
		}
	}
	files, err := compose.Load(t.Context(), local)
	require.NoError(t, err)
	p, err := project.Find(t.Context(), f.c, files.Identity, nil)
	require.NoError(t, err)
	project.SetCount(files.Files, "cache", 1)
	_, err = Up(t.Context(), p, files, project.UpOptions{Scaled: true})
	require.NoError(t, err)
	want("shop-cache")

	text = strings.NewReplacer("web:1", "web:2", "db:1", "db:2").Replace(text)
	require.NoError(t, os.WriteFile(filepath.Join(local.WorkingDir, "compose.yaml"), []byte(text), 0o600))
	f.mustUp(local, project.UpOptions{NoRecreate: true})
	want("shop-db", "shop-web")
	f.mustUp(compose.Options{WorkingDir: local.WorkingDir, Services: []string{"web"}}, project.UpOptions{Services: []string{"web"}})
	want("shop-db")
	f.mustUp(local, project.UpOptions{})
	want()
}

func TestRenamedServiceCanTakeItsPort(t *testing.T) {
	f := newFixture(t)
	f.deploy(uploaded("compose.yaml", "services:\n"+idle("web", "ports: ['8081:80']")), Options{})
	s := f.edit("compose.yaml", "  web:", "  front:")
	if review := f.check(s, Options{}); len(review.Refusals) == 0 || !slices.Equal(review.Orphans, []string{"shop-web"}) {
		t.Fatalf("the review is %+v", review)
	}
	f.deploy(s, Options{Prune: true}, "service shop-front created", "service shop-web deleted")
}

func TestEditOfACopiedFolderIsRefused(t *testing.T) {
	f := newFixture(t)
	f.deploy(uploaded("compose.yaml", "services:\n"+idle("web", "volumes: ['./conf:/conf']"), "conf/a", "one"), Options{})
	s := f.edit("conf/a", "one", "two")
	f.refuses(s, Options{}, Remark{File: "conf/a", Text: "would reach no service", Override: ByForce})
	if _, err := Deploy(t.Context(), f.c, s, Options{}, "", nil); !errors.Is(err, ErrPlanChanged) {
		t.Errorf("deploying it gives %v", err)
	}
	s.PutText("compose.yaml", "services:\n"+idle("web", "volumes: ['./conf:/conf:ro']"))
	if review := f.deploy(s, Options{Force: true}); !slices.Contains(changes(review.Steps), "service shop-web changed") {
		t.Errorf("after a change to a read-only mount, the plan is %q; want a change of shop-web", changes(review.Steps))
	}
}

// The stored source lacks Traefik's configuration, which must not count as Traefik's default.
func TestStoredSourceDoesNotPublishAHiddenService(t *testing.T) {
	f := newFixture(t)
	dir := checkout(t, "conf/traefik.yml", "providers: {docker: {exposedByDefault: false}}", "conf/web.env", "A=1", "compose.yaml", `x-ciao: {traefik_labels: true}
services:
  traefik: {image: traefik, profiles: [unused], volumes: ['./conf:/etc/traefik:ro']}
  web: {image: web, env_file: conf/web.env, expose: [80], labels: ['traefik.http.routers.a.rule=Host("a.org")']}`)
	f.mustUp(compose.Options{WorkingDir: dir}, project.UpOptions{})
	f.refuses(Of(f.stored()), Options{}, Remark{File: "compose.yaml", Line: 4, Text: "Traefik may hide this service"})
}
