package source

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/cluster/node/driver/simulate"
	"github.com/ciaocloud/ciao/internal/require"
)

const quick = one + "    deploy: {update_config: {monitor: 1ms}}\n"

func (f fixture) checkRollback(version uint64, o Options) *Rollback {
	f.Helper()
	r, err := CheckRollback(f.Context(), f.c, "shop", version, o)
	require.NoError(f, err)
	return r
}

// rollBack returns to a version, and compares the steps that change something.
func (f fixture) rollBack(version uint64, want ...string) *Rollback {
	f.Helper()
	r := f.checkRollback(version, Options{})
	require.NoError(f, r.Err())
	if got := changes(r.Steps); want != nil && strings.Join(got, ", ") != strings.Join(want, ", ") {
		f.Fatalf("the steps are %q, want %q", got, want)
	}
	_, err := r.Run(f.Context(), nil)
	require.NoError(f, err)
	return r
}

func (f fixture) wantVersions(want ...uint64) {
	f.Helper()
	versions, err := Versions(f.Context(), f.c, "shop")
	require.NoError(f, err)
	var got []uint64
	for _, v := range versions {
		got = append(got, v.Version)
	}
	if !slices.Equal(got, want) {
		f.Fatalf("the versions are %v, want %v", got, want)
	}
}

// upWith writes pairs of a name and its content to a checkout, and runs up.
func (f fixture) upWith(local compose.Options, pairs ...string) error {
	f.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		require.NoError(f, os.WriteFile(filepath.Join(local.WorkingDir, pair[0]), []byte(pair[1]), 0o600))
	}
	_, err := f.up(local, project.UpOptions{RemoveOrphans: true})
	return err
}

func wantError(t testing.TB, err, class error, text string) {
	t.Helper()
	if !errors.Is(err, class) || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want %v with %q", err, class, text)
	}
}

func TestRollbackAfterFailedUp(t *testing.T) {
	f := newFixture(t)
	good := quick + "    secrets: [key]\n    volumes: [./data:/data]\n"
	const rest = "secrets: {key: {file: key.txt}}\nvolumes: {rows: {}}\n"
	local := compose.Options{WorkingDir: checkout(t, "compose.yaml", good+rest, "key.txt", "one", "data/a", "1")}
	require.NoError(t, f.upWith(local))
	_, err := CheckRollback(t.Context(), f.c, "shop", 0, Options{})
	wantError(t, err, cluster.ErrNotFound, "no earlier version")

	bad := good + "    environment: [A=1]\n  db: {image: '" + simulate.AbsentImage + "', volumes: ['rows:/rows']}\n" + rest
	for range 2 {
		wantError(t, f.upWith(local, "compose.yaml", bad, "key.txt", "two", "data/a", "2"), cluster.ErrConflict, "`ciao compose rollback --to 1`")
	}
	f.wantVersions(3, 1)
	_, err = CheckRollback(t.Context(), f.c, "shop", 2, Options{})
	wantError(t, err, cluster.ErrNotFound, "does not keep version 2")

	r := f.rollBack(0, "service shop-web changed", "service shop-db deleted")
	if stored := f.stored(); stored.Uploaded || stored.State != cluster.SourceDeployed || contentOf(Of(stored), "compose.yaml") != good+rest {
		t.Errorf("the source is %+v", stored)
	}
	if secret, err := f.c.Secret(t.Context(), "shop-key"); err != nil || secret.Version != 2 {
		t.Errorf("the secret is %+v, %v", secret, err)
	}
	_, err = f.c.Volume(t.Context(), "shop-rows")
	require.NoError(t, err)
	_, err = r.Run(t.Context(), nil)
	wantError(t, err, cluster.ErrConflict, "nothing was changed")
	_, err = CheckRollback(t.Context(), f.c, "shop", 0, Options{})
	wantError(t, err, cluster.ErrNotFound, "no earlier version")

	require.NoError(t, f.upWith(local, "compose.yaml", strings.Replace(good, "web:1", "web:2", 1)+rest))
	f.wantVersions(5, 4)
}

// deployUntilWait begins to deploy an edit, and calls act once the deployment waits.
func (f fixture) deployUntilWait(ctx context.Context, s Source, act func()) error {
	var once sync.Once
	_, err := Deploy(ctx, f.c, s, Options{}, f.check(s, Options{}).Digest, func(event deploy.Event) {
		if _, waiting := event.(project.StatusChanged); waiting {
			once.Do(act)
		}
	})
	return err
}

func TestSupersededDeploymentFails(t *testing.T) {
	f := newFixture(t)
	f.deploy(uploaded("compose.yaml", quick), Options{})
	slow := f.edit("compose.yaml", quick, strings.NewReplacer("web:1", "web:2", "1ms", "1h").Replace(quick))
	err := f.deployUntilWait(t.Context(), slow, func() { f.rollBack(1) })
	wantError(t, err, cluster.ErrConflict, "another deployment has replaced revision 2")
}

func TestInterruptedDeploymentThatCompletesIsKept(t *testing.T) {
	f := newFixture(t)
	f.deploy(uploaded("compose.yaml", quick), Options{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_ = f.deployUntilWait(ctx, f.edit("compose.yaml", "web:1", "web:2"), cancel)
	_, err := f.c.WaitServices(t.Context(), []client.ServiceGoal{{Name: "shop-web", Revision: 2}}, nil)
	require.NoError(t, err)
	f.deploy(f.edit("compose.yaml", "web:2", "web:3"), Options{})
	f.wantVersions(3, 2, 1)
}

func TestRollbackRevivesNoPassword(t *testing.T) {
	f := newFixture(t)
	const labels = quick + `    expose: [80]
    labels:
      traefik.enable: "true"
      traefik.http.routers.a.rule: Host("a.localhost")
      traefik.http.routers.a.middlewares: m
      traefik.http.middlewares.m.basicauth.users: "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="
x-ciao: {traefik_labels: true}
`
	f.deploy(uploaded("compose.yaml", labels), Options{})
	f.deploy(f.edit("compose.yaml", "ann:", "bob:"), Options{})
	f.rollBack(1)
	secrets, err := f.c.Secrets(t.Context())
	if err != nil || len(secrets) != 1 || secrets[0].Version != 2 {
		t.Fatalf("the secrets are %+v, %v", secrets, err)
	}
	_, err = f.c.StoreSecret(t.Context(), api.CreateSecret{Name: secrets[0].Name, SecretValue: client.SecretValue([]byte("ann:plain"))}, true)
	wantError(t, err, cluster.ErrInvalid, "is the password of a.localhost")
}

func TestRollbackKeepsDataAndWarnsOfLostFiles(t *testing.T) {
	f := newFixture(t)
	f.deploy(uploaded("compose.yaml", quick), Options{})
	f.deploy(f.edit("compose.yaml", "services:\n", "services:\n  db: {image: '"+simulate.ImageWithVolume+"'}\n"), Options{})
	wantError(t, f.checkRollback(1, Options{}).Err(), cluster.ErrConflict, "--force")
	r := f.checkRollback(1, Options{Force: true})
	if !strings.Contains(fmt.Sprint(r.Warnings), "version 2 were written in the web UI") {
		t.Errorf("the warnings are %q", r.Warnings)
	}
	_, err := r.Run(t.Context(), nil)
	require.NoError(t, err)
	if !f.stored().Uploaded {
		t.Error("the files no longer count as written in the web UI")
	}

	viewer := f.api.As(cluster.RoleViewer, apiservertest.Blue)
	_, err = Versions(t.Context(), viewer, "shop")
	require.NoError(t, err)
	_, err = CheckRollback(t.Context(), viewer, "shop", 0, Options{})
	wantError(t, err, cluster.ErrPermission, "")
}

func TestRollbackOfManifest(t *testing.T) {
	f := newFixture(t)
	const manifest = "name: shop\nworkloads: [{name: web, kind: container, image: 'web:1'}]\nservices:\n- {name: web, workload: web}\n"
	f.deploy(uploaded("m.yaml", manifest), Options{})
	f.deploy(f.edit("m.yaml", "services:\n", "services:\n- {name: other, workload: web}\n"), Options{})
	f.rollBack(0, "service other deleted")
	f.rollBack(0, "service other created")
}

// withFolder mounts a read-only folder whose content is not stored.
const withFolder = quick + "    volumes: ['./keys:/run/secrets:ro']\n"

// upload returns the current version's only upload.
func (f fixture) upload() (name, id string) {
	f.Helper()
	versions, err := Versions(f.Context(), f.c, "shop")
	require.NoError(f, err)
	for name, id := range versions[0].Images {
		return name, id
	}
	f.Fatal("the version has no upload")
	return "", ""
}

func TestRollbackRestoresUploads(t *testing.T) {
	f := newFixture(t)
	local := compose.Options{WorkingDir: checkout(t, "compose.yaml", withFolder, "keys/a", "1")}
	require.NoError(t, f.upWith(local))
	name, first := f.upload()
	require.NoError(t, f.upWith(local, "keys/a", "22"))
	_, second := f.upload()
	require.NoError(t, f.upWith(local, "keys/a", "333"))
	require.NoError(t, f.upWith(local, "keys/a", "4444"))

	f.rollBack(1, "image "+name+" changed", "service shop-web changed")
	if _, id := f.upload(); id != first {
		t.Errorf("the service has the upload %s, want %s", id, first)
	}
	require.NoError(t, f.c.DeleteImage(t.Context(), second))
	wantError(t, f.checkRollback(2, Options{}).Err(), cluster.ErrConflict, "the upload "+name+" of version 2 has been deleted")

	require.NoError(t, f.upWith(local, "compose.yaml", "services: {other: {image: 'web:1'}}\n"))
	if _, err := f.c.Image(t.Context(), name); !errors.Is(err, cluster.ErrNotFound) {
		t.Errorf("the upload of a removed service keeps its name: %v", err)
	}
	f.rollBack(0, "image "+name+" created", "service shop-web created", "service shop-other deleted")
}

func TestPinnedUploadsGiveWayToTheQuota(t *testing.T) {
	f := newFixture(t)
	_, err := f.api.Client(f.api.Operator()).UpdateQuota(t.Context(), apiservertest.Blue, api.UpdateQuota{Limits: map[string]string{"images": "4"}})
	require.NoError(t, err)
	local := compose.Options{WorkingDir: checkout(t, "compose.yaml", withFolder, "keys/a", "")}
	for n := range 5 {
		require.NoError(t, f.upWith(local, "keys/a", strings.Repeat("x", n+1)))
	}
	wantError(t, f.checkRollback(1, Options{}).Err(), cluster.ErrConflict, "has been deleted")
	f.rollBack(2) // it needs no room
	require.NoError(t, f.checkRollback(3, Options{}).Err())

	local.Name = "other"
	require.NoError(t, f.upWith(local))
	wantError(t, f.checkRollback(3, Options{}).Err(), cluster.ErrConflict, "has been deleted")
}

func TestRollbackNeverDeploysThePlaceholder(t *testing.T) {
	f := newFixture(t)
	const text = quick + "    secrets: [key]\n    environment: [KEY]\nsecrets: {key: {environment: KEY}}\n"
	local := compose.Options{WorkingDir: checkout(t, "compose.yaml", text), Environ: []string{"KEY=hunter2"}}
	require.NoError(t, f.upWith(local))
	require.NoError(t, f.upWith(local, "compose.yaml", strings.Replace(text, "web:1", "web:2", 1)))
	wantError(t, f.checkRollback(0, Options{}).Err(), cluster.ErrConflict, "KEY")
}

func TestRollbackEndsTheWarningOfAFailedUpdate(t *testing.T) {
	f, local := newFixture(t), compose.Options{WorkingDir: checkout(t, "compose.yaml", quick)}
	f.mustUp(local, project.UpOptions{})
	wantError(t, f.upWith(local, "compose.yaml", quick+"    command: exit 1\n"), cluster.ErrConflict, "has failed")
	warning := func() *cluster.Concern {
		p, err := nouns.Projects.Get(f.c, f.Context(), "shop")
		require.NoError(t, err)
		return p.Attention
	}
	f.api.Until("it is rolled back", func() bool { c := warning(); return c != nil && c.Cause == cluster.CauseRolledBack })
	if f.rollBack(1); warning() != nil {
		t.Errorf("after the rollback of the project: %+v", warning())
	}
}
