package source

//test:tier push

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/cluster/node/driver/simulate"
	"github.com/ciaocloud/ciao/internal/require"
)

const shop = `services:
  web:
    image: web:${TAG}
    environment: [REGION]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro", "./html:/www:ro", "./run.sh:/run.sh:ro"]
  db:
    image: db:1
    env_file: db.env
    secrets: [key, password]
    volumes: ["./pgdata:/var/lib/postgresql/data"]
secrets:
  key: {file: key.txt}
  password: {environment: PASSWORD}
`

var shopFiles = []string{
	"compose.yaml", shop,
	".env", "# don't commit\nTAG=1\nPART=hunter\n#PASSWORD=hunter1\nexport PASSWORD=\"${PART}2\n\"\nREGION=north\n",
	"db.env", "USER=app\n",
	"key.txt", "hunter3",
	"nginx.conf", "events {}\r\n",
	"run.sh", "#!/bin/sh\n",
	"html/index.html", "hello",
}

const one = "services:\n  web:\n    image: web:1\n"

func (f fixture) secretVersions() (versions []uint64) {
	for _, name := range []string{"shop-key", "shop-password"} {
		secret, err := f.c.Secret(f.Context(), name)
		require.NoError(f, err)
		versions = append(versions, secret.Version)
	}
	return versions
}

func (f fixture) wantNoSecrets() {
	f.Helper()
	var text strings.Builder
	require.NoError(f, Print(&text, f.stored()))
	if strings.Contains(text.String(), "hunter") || !strings.Contains(text.String(), "PASSWORD="+cluster.Withheld) {
		f.Errorf("the stored source is:\n%s", &text)
	}
}

func TestUploadIsDeployedAndEdited(t *testing.T) {
	f := newFixture(t)
	review := f.deploy(uploaded(append(shopFiles, "README", "unused")...), Options{})
	for _, want := range []Remark{{File: "compose.yaml", Line: 10, Text: "./pgdata: not uploaded"}, {File: "README", Text: "not stored"}} {
		if !slices.ContainsFunc(review.Notes, func(n Remark) bool {
			return n.File == want.File && n.Line == want.Line && strings.Contains(n.Text, want.Text)
		}) {
			t.Errorf("the notes %+v lack %+v", review.Notes, want)
		}
	}
	f.wantNoSecrets()
	if s := f.stored(); s.Version != 1 || s.State != cluster.SourceDeployed || s.Author == "" || !s.Uploaded || !reflect.DeepEqual(s.Content.Files, review.Kept.Files) {
		t.Errorf("the source is %+v, and the review has %+v", s, review.Kept)
	}
	f.deploy(f.edit(".env", "TAG=1", "TAG=2"), Options{}, "service shop-web changed")
	if got := f.secretVersions(); !slices.Equal(got, []uint64{1, 1}) {
		t.Errorf("the secrets have the versions %v", got)
	}
	s := f.edit("html/index.html", "hello", "bye")
	s.PutText("key.txt", "hunter4")
	s.PutText("nginx.conf", "events {}\n")
	f.deploy(s, Options{})
	if got := f.secretVersions(); !slices.Equal(got, []uint64{2, 1}) || contentOf(Of(f.stored()), "nginx.conf") != "events {}\r\n" {
		t.Errorf("the secrets have the versions %v, and the source is %+v", got, f.stored())
	}
	f.wantNoSecrets()
	f.refuses(f.edit("compose.yaml", "[REGION]", "[PASSWORD]"), Options{}, Remark{File: "compose.yaml", Line: 4, Text: "needs the value of a secret"})
}

func TestProjectOfTheCommandLineIsEdited(t *testing.T) {
	f := newFixture(t)
	dir := checkout(t, append(shopFiles, "pgdata/table", "rows", "../large.bin", strings.Repeat("x", 100<<10),
		"compose.override.yaml", "services:\n  db: {volumes: ['../large.bin:/large.bin:ro', './cache:/etc/cache']}\n  tools: {image: t, profiles: [debug]}\n")...)
	local := compose.Options{WorkingDir: dir, Environ: []string{"REGION=south", "TOKEN=hunter5"}}
	f.mustUp(local, project.UpOptions{})
	f.wantNoSecrets()
	if s := Of(f.stored()); contentOf(s, "html") != "folder" || len(s.Variables) != 1 || s.Variables["REGION"] != "south" {
		t.Errorf("the source is %+v", s)
	}
	if f.mustUp(local, project.UpOptions{}); f.stored().Version != 1 {
		t.Error("an up without changes has stored a version")
	}
	local.Services = []string{"db"}
	if f.mustUp(local, project.UpOptions{}); f.stored().Version != 1 {
		t.Errorf("an up of one service has stored another source: %+v", f.stored())
	}

	require.NoError(t, os.Rename(dir, dir+".away"))
	f.deploy(Of(f.stored()), Options{}, "")
	if f.stored().Uploaded {
		t.Error("deploying the same files again counts as an edit")
	}
	partial := Of(f.stored())
	partial.PutText("html/new.html", "new")
	f.refuses(partial, Options{}, Remark{File: "html/new.html", Text: "upload the whole folder"})
	f.deploy(f.edit("compose.yaml", "db:1", "db:2"), Options{}, "service shop-db changed")

	require.NoError(t, os.Rename(dir+".away", dir))
	local.Services = nil
	if _, err := f.up(local, project.UpOptions{}); !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), "--take-over") {
		t.Fatalf("an up that discards the edit gives %v", err)
	}
	require.NoError(t, os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(contentOf(Of(f.stored()), "compose.yaml")), 0o600))
	if f.mustUp(local, project.UpOptions{}); f.stored().Uploaded {
		t.Error("the edit counts as the only copy, although this machine has it too")
	}
}

func TestUploadedProjectIsContinuedLocally(t *testing.T) {
	f := newFixture(t)
	f.deploy(uploaded(shopFiles...), Options{})
	volume, err := f.c.Volume(t.Context(), "shop-mount-pgdata")
	require.NoError(t, err)
	var pairs []string
	for _, file := range f.stored().Content.Files {
		if file.Omitted == "" {
			pairs = append(pairs, file.Name, string(file.Content))
		}
	}
	local := compose.Options{WorkingDir: checkout(t, pairs...)}
	if _, err := f.up(local, project.UpOptions{}); err == nil || !strings.Contains(err.Error(), "was started from the web UI") {
		t.Fatalf("a directory of the same name gives %v", err)
	}
	local.Name = "shop"
	f.mustUp(local, project.UpOptions{})
	if now, err := f.c.Volume(t.Context(), volume.Name); now.ID != volume.ID || !slices.Equal(f.secretVersions(), []uint64{1, 1}) {
		t.Errorf("the volume is %+v (%v), and the secrets have the versions %v", now, err, f.secretVersions())
	}
}

func TestRefusalsHaveTheirLines(t *testing.T) {
	f := newFixture(t)
	mount := func(entry string) Source { return uploaded("compose.yaml", one+"    volumes: ['"+entry+"']\n") }
	atMount := func(missing, text string) Remark {
		return Remark{File: "compose.yaml", Line: 4, Text: text, Missing: missing, Override: ByForce}
	}
	f.refuses(mount("./nginx.conf:/nginx.conf"), Options{}, atMount("nginx.conf", "looks like a file"))
	f.refuses(mount("./html:/www:ro"), Options{}, atMount("html", "no service writes"))
	f.refuses(mount("./conf.d:/etc/nginx/conf.d"), Options{}, atMount("conf.d", "would hide"))
	f.refuses(mount(".:/srv"), Options{}, atMount(".", "would hide"))
	f.refuses(uploaded("compose.yaml", one+"    env_file: a.env\n"), Options{}, Remark{File: "compose.yaml", Line: 4, Text: "was not uploaded", Missing: "a.env"})
	f.refuses(uploaded("compose.yaml", "include: [../other.yaml]\n"+one), Options{},
		Remark{File: "compose.yaml", Line: 1, Text: "../other.yaml was not uploaded", Missing: "/uploads/other.yaml"})
	f.refuses(uploaded("compose.yaml", "services:\n  web:\n    build: .\n"), Options{}, Remark{File: "compose.yaml", Line: 3, Text: "`ciao compose -p shop up`"})
	f.refuses(uploaded("compose.yaml", one+"    secrets: [a]\nsecrets:\n  a: {file: a}\n", "a", cluster.Withheld+"\r\n"), Options{},
		Remark{File: "compose.yaml", Line: 6, Text: "does not exist"})
	f.refuses(uploaded("compose.yaml", one+"   ports: [\n"), Options{}, Remark{File: "compose.yaml", Line: 4})
	f.refuses(uploaded("m.yaml", "name: shop\nservices:\n- {name: a, workload: b}\n"), Options{}, Remark{File: "m.yaml", Line: 3, Text: "not found"})
	f.refuses(uploaded("m.yaml", "name: shop\nservice: []\nvolumes: []\n"), Options{}, Remark{File: "m.yaml", Line: 2, Text: "services"})
	f.refuses(uploaded("m.yaml", "volumes: [{name: a, size_mib: 1}]\n"), Options{}, Remark{File: "m.yaml", Line: 1, Text: "`name: shop`"})
	f.refuses(Source{Files: uploaded("compose.yaml", one).Files}, Options{}, Remark{Text: "has no name"})
	f.refuses(Source{}, Options{}, Remark{Text: "paste or upload"})
	f.refuses(uploaded("compose.yaml", one+"#"+strings.Repeat("x", cluster.MaxSourceBytes)), Options{}, Remark{Text: "can store"})

	f.deploy(mount("./html:/www:ro"), Options{Force: true})
	f.deploy(Of(f.stored()), Options{}, "")
}

func TestLossOfDataNeedsForce(t *testing.T) {
	f := newFixture(t)
	f.deploy(uploaded("compose.yaml", one+"    volumes: ['old:/data']\nvolumes: {old: {}, new: {}}\n"), Options{})
	review := f.refuses(f.edit("compose.yaml", "old:/data", "new:/data"), Options{}, Remark{File: "compose.yaml", Line: 2, Override: ByForce})
	if last := review.Steps[len(review.Steps)-1]; len(last.Step.Notes) == 0 {
		t.Errorf("the step %+v does not say what is lost", last)
	}
}

func TestNobodyIsOverwrittenSilently(t *testing.T) {
	f := newFixture(t)
	f.deploy(uploaded("compose.yaml", one), Options{})
	f.refuses(uploaded("compose.yaml", one), Options{}, Remark{Text: "exists already", Override: ByReplace})
	if _, err := Deploy(t.Context(), f.c, uploaded("compose.yaml", one), Options{}, "", nil); !errors.Is(err, ErrPlanChanged) {
		t.Errorf("a deployment without a review gives %v", err)
	}

	mine := f.edit("compose.yaml", "web:1", "web:2")
	reviewed := f.check(mine, Options{})
	_, err := f.c.ScaleService(t.Context(), "shop-web", api.ScaleService{Count: 2})
	require.NoError(t, err)
	_, err = Deploy(t.Context(), f.c, mine, Options{}, reviewed.Digest, nil)
	if _, unchanged := errors.AsType[*deploy.UnchangedError](err); !unchanged || !errors.Is(err, ErrPlanChanged) || f.stored().Version != 1 {
		t.Fatalf("a deployment after a scale gives %v", err)
	}
	theirs := f.deploy(f.edit("compose.yaml", "web:1", "web:3"), Options{})
	if len(reviewed.Reverts) > 0 || len(theirs.Reverts) != 1 || !slices.Contains(theirs.Reverts[0].Fields, "count") {
		t.Errorf("the reviews before and after the scale revert %+v and %+v", reviewed.Reverts, theirs.Reverts)
	}
	if review := f.refuses(mine, Options{}, Remark{Text: "has deployed version 2"}); !review.Stale {
		t.Error("the review is not stale")
	}
	_, err = f.c.RollBackService(t.Context(), "shop-web", false)
	require.NoError(t, err)
	if review := f.check(Of(f.stored()), Options{}); len(review.Reverts) != 1 {
		t.Errorf("after a rollback, the review reverts %+v", review.Reverts)
	}
	f.deploy(uploaded("compose.yaml", one), Options{Replace: true})
}

func TestDeploymentsDoNotInterleave(t *testing.T) {
	f := newFixture(t)
	f.deploy(uploaded("compose.yaml", one), Options{})
	results := make(chan error)
	var runs []func()
	for n := range 4 {
		s := f.edit("compose.yaml", "web:1", fmt.Sprint("web:1", n))
		digest := f.check(s, Options{}).Digest
		runs = append(runs, func() { _, err := Deploy(t.Context(), f.c, s, Options{}, digest, nil); results <- err })
	}
	for _, run := range runs {
		go run()
	}
	succeeded := 0
	for range runs {
		err := <-results
		if _, unchanged := errors.AsType[*deploy.UnchangedError](err); err == nil {
			succeeded++
		} else if !unchanged {
			t.Errorf("a deployment has begun, and then failed: %v", err)
		}
	}
	service, err := f.c.Service(t.Context(), "shop-web")
	if text := contentOf(Of(f.stored()), "compose.yaml"); succeeded != 1 || !strings.Contains(text, service.Image+"\n") {
		t.Errorf("%d have succeeded; the service runs %s (%v), and the source is %s", succeeded, service.Image, err, text)
	}
}

func TestSourceTellsHowItsDeploymentEnded(t *testing.T) {
	f := newFixture(t)
	s := uploaded("compose.yaml", strings.Replace(one, "web:1", simulate.AbsentImage, 1))
	_, err := Deploy(t.Context(), f.c, s, Options{}, f.check(s, Options{}).Digest, nil)
	failure, _ := errors.AsType[*project.Failure](err)
	if stored := f.stored(); failure == nil || failure.Service != "shop-web" || stored.State != cluster.SourceFailed || stored.Reason != failure.Text {
		t.Fatalf("the error is %v, and the source %+v", err, stored)
	}

	s = f.edit("compose.yaml", simulate.AbsentImage, "web:1")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err = Deploy(ctx, f.c, s, Options{}, f.check(s, Options{}).Digest, func(event deploy.Event) {
		if _, waiting := event.(project.StatusChanged); waiting {
			cancel()
		}
	})
	if got := f.stored().State; !errors.Is(err, context.Canceled) || got != cluster.SourceInterrupted {
		t.Errorf("after a cancellation, the error is %v, and the source is %s", err, got)
	}

	content := f.stored().Content
	begun, err := f.c.PutSource(t.Context(), "shop", api.PutSource{BaseVersion: 2, Format: cluster.SourceCompose, Content: &content})
	require.NoError(t, err)
	f.refuses(Of(f.stored()), Options{}, Remark{Text: "is deploying"})
	_, err = f.c.PutSource(t.Context(), "shop", api.PutSource{BaseVersion: 3, Format: cluster.SourceCompose})
	if other := f.c.DeleteSource(t.Context(), "shop"); !errors.Is(err, cluster.ErrConflict) || !errors.Is(other, cluster.ErrConflict) {
		t.Errorf("during a deployment, another gives %v, and a deletion %v", err, other)
	}
	f.api.Change(func(tx store.Tx) error { // its client was killed
		row, err := state.Sources.Get(tx, begun.ID)
		if row.Expires = time.Now().Add(-time.Second); strings.Contains(string(row.Sealed), "compose.yaml") {
			t.Error("the content is not encrypted")
		}
		return errors.Join(err, state.Sources.Put(tx, row))
	})
	if got := f.stored().State; got != cluster.SourceInterrupted {
		t.Errorf("after its lease, the source is %s", got)
	}
	f.deploy(Of(f.stored()), Options{})
	if _, err := f.c.ReportSource(t.Context(), "shop", api.ReportSource{Version: 3, State: cluster.SourceApplying}); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("the overtaken client's renewal gives %v", err)
	}
}

func TestLargeSourceReplacesTheStoredOne(t *testing.T) {
	f := newFixture(t)
	local := compose.Options{WorkingDir: checkout(t, "compose.yaml", one)}
	f.mustUp(local, project.UpOptions{})
	require.NoError(t, os.WriteFile(filepath.Join(local.WorkingDir, ".env"), []byte(strings.Repeat("#\n", cluster.MaxSourceBytes/2)), 0o600))
	warnings, err := f.up(local, project.UpOptions{})
	if s := f.stored(); err != nil || !strings.Contains(warnings, "not stored") || s.Stored || s.Version != 2 || s.Content.Files != nil {
		t.Errorf("the error is %v, the warnings are %q, and the source is %+v", err, warnings, s)
	}
}

func TestManifest(t *testing.T) {
	f := newFixture(t)
	ctx := t.Context()
	files := new(config.Files)
	require.NoError(t, files.Load(filepath.Join(checkout(t, "web.env", "A=1\n", "shop.yaml", `name: shop
workloads: [{name: web, kind: container, image: "web:1", env_file: [web.env]}]
services:
- {name: old, workload: web, update: {stable: 0s}}
- {name: web, workload: web, update: {stable: 0s}}
`), "shop.yaml")))
	require.NoError(t, Apply(ctx, f.c, files, ApplyOptions{Finish: func(context.Context, *deploy.Plan) error { return nil }}))
	f.deploy(Of(f.stored()), Options{}, "")
	s := f.edit("shop.yaml", "- {name: old, workload: web, update: {stable: 0s}}\n", "")
	if review := f.check(s, Options{}); !slices.Equal(review.Orphans, []string{"old"}) || review.Format != cluster.SourceManifest {
		t.Errorf("the review is %+v", review)
	}
	s.PutText("web.env", "A=2\n")
	f.deploy(s, Options{Prune: true}, "service web changed", "service old deleted")

	open := func(want cluster.State) *project.Project {
		t.Helper()
		p, err := project.Open(ctx, f.c, "shop", nil)
		require.NoError(t, err)
		if got := p.Instances["web"]; len(got) != 1 || got[0].State != want {
			t.Fatalf("the instances are %+v, want one that is %s", got, want)
		}
		return p
	}
	p := open(cluster.Active)
	require.NoError(t, p.Stop(ctx, p.Services, nil))
	p = open(cluster.Stopped)
	require.NoError(t, p.Start(ctx, p.Services, 0))
	p = open(cluster.Active)
	require.NoError(t, p.Stop(ctx, p.Services, nil))
	f.deploy(Of(f.stored()), Options{}, "")
	p = open(cluster.Active)
	require.NoError(t, p.Restart(ctx, p.Services, project.RestartOptions{}))
	p = open(cluster.Active)
	require.NoError(t, p.PlanDown(p.Services, project.DownOptions{}).Run(ctx))

	viewer := f.api.As(cluster.RoleViewer, apiservertest.Blue)
	if listed, err := nouns.Projects.Get(viewer, ctx, "shop"); err != nil || listed.State != nouns.ProjectNoServices || listed.Source == nil {
		t.Errorf("after down, the project is %+v, %v", listed, err)
	}
	if review := f.deploy(Of(f.stored()), Options{}, "service web created"); len(review.Reverts) > 0 {
		t.Errorf("deploying it again reverts %+v", review.Reverts)
	}
	require.NoError(t, f.c.DeleteSource(ctx, "shop"))
	open(cluster.Active)
}
