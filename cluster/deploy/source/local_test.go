package source

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/internal/require"
)

func (f fixture) wantKeptEdit(err error, about string) {
	f.Helper()
	if !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), about) || !strings.Contains(err.Error(), "--take-over") {
		f.Fatalf("an up that discards an edit of %s gives %v", about, err)
	}
}

func TestUpKeepsSecretOfTheWebUI(t *testing.T) {
	f := newFixture(t)
	local := compose.Options{WorkingDir: checkout(t, shopFiles...)}
	f.mustUp(local, project.UpOptions{})
	f.deploy(f.edit("key.txt", cluster.Withheld, "hunter4"), Options{})
	_, err := f.up(local, project.UpOptions{})
	f.wantKeptEdit(err, "shop-key")
	require.NoError(t, os.WriteFile(filepath.Join(local.WorkingDir, "key.txt"), []byte("hunter4"), 0o600))
	if f.mustUp(local, project.UpOptions{}); !slices.Equal(f.secretVersions(), []uint64{2, 1}) {
		t.Errorf("the secrets have the versions %v", f.secretVersions())
	}
}

func TestUpKeepsRemovalOfOverrideFile(t *testing.T) {
	f := newFixture(t)
	local := compose.Options{WorkingDir: checkout(t, "compose.yaml", one, "compose.override.yaml", "services: {web: {image: 'web:2'}}\n")}
	f.mustUp(local, project.UpOptions{})
	s := Of(f.stored())
	s.Files = s.Files[:1]
	f.deploy(s, Options{}, "service shop-web changed")
	_, err := f.up(local, project.UpOptions{})
	f.wantKeptEdit(err, "list of files")
}

// upDuring runs up, and another deployment between its first read and its first change.
func (f fixture) upDuring(files compose.Options, other func()) error {
	f.Helper()
	loaded, err := compose.Load(f.Context(), files)
	require.NoError(f, err)
	p, err := project.Find(f.Context(), f.c, loaded.Identity, func(event deploy.Event) {
		if _, isNote := event.(deploy.Note); isNote && other != nil {
			other()
			other = nil
		}
	})
	require.NoError(f, err)
	_, err = Up(f.Context(), p, loaded, project.UpOptions{Services: files.Services})
	if other != nil {
		f.Fatal("the files cause no note")
	}
	return err
}

func TestOvertakenUp(t *testing.T) {
	f := newFixture(t)
	dir := checkout(t, "compose.yaml", one+"    environment: [A=$UNSET]\n  db: {image: 'db:1'}\n")
	only := func(service string) compose.Options {
		return compose.Options{WorkingDir: dir, Services: []string{service}}
	}
	require.NoError(t, f.upDuring(only("web"), func() { f.mustUp(only("db"), project.UpOptions{Services: []string{"db"}}) }))
	f.deploy(Of(f.stored()), Options{}, "")

	require.NoError(t, os.WriteFile(filepath.Join(dir, ".env"), []byte("B=1\n"), 0o600))
	f.wantKeptEdit(f.upDuring(only("web"), func() { f.deploy(f.edit("compose.yaml", "db:1", "db:2"), Options{}) }), "compose.yaml")
}

func TestNameLikeAnIDIsApplied(t *testing.T) {
	f := newFixture(t)
	files := new(config.Files)
	require.NoError(t, files.Read("stream", strings.NewReader("name: a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11\nvolumes: [{name: a, size_mib: 1}]\n")))
	require.NoError(t, Apply(t.Context(), f.c, files, ApplyOptions{Finish: func(context.Context, *deploy.Plan) error { return nil }}))
}

func TestSecretsOutsideOfSecretsAreNotStored(t *testing.T) {
	f := newFixture(t)
	f.deploy(uploaded("compose.yaml", one+"    volumes: ['./keys:/run/secrets:ro']\n", "keys/a", "hunter2"), Options{})
	if s := Of(f.stored()); contentOf(s, "keys") != "folder" || contentOf(s, "keys/a") != "" {
		t.Errorf("the source is %+v", s)
	}
	f.deploy(Of(f.stored()), Options{}, "")

	built, err := compose.Load(t.Context(), compose.Options{
		WorkingDir: checkout(t, "compose.yaml", "services: {web: {build: {context: ., args: [TOKEN]}}}\n", "Dockerfile", "FROM a\n"),
		Environ:    []string{"TOKEN=hunter2"},
	})
	require.NoError(t, err)
	if got := built.Source(func(string) bool { return false }).Variables; len(got) > 0 {
		t.Errorf("the variables are %v", got)
	}
}

func TestWorkloadNeverGetsThePlaceholder(t *testing.T) {
	manifest := "name: shop\nworkloads: [{name: web, kind: container, image: 'web:1', files: [{source: password, target: /password}]}]\n"
	newFixture(t).refuses(uploaded("m.yaml", manifest, "password", cluster.Withheld), Options{}, Remark{Text: "needs the value of a secret"})
}
