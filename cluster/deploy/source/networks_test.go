package source

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/internal/require"
)

const (
	internalNetworks = `services:
  app: {image: app, networks: [default, back]}
  db: {image: db, networks: [back], volumes: ["data:/data"]}
volumes: {data: }
networks: {back: {internal: true}}
`
	isolatedShop = "app: shop--peers-back; db: shop--internal-back; groups: shop--internal-back shop--peers-back"
	openShop     = "app: ; db: ; groups: "
)

var openNetworks = strings.Replace(internalNetworks, "true", "false", 1)

// wantGroups compares the groups of the first instances, and those that exist.
func (f fixture) wantGroups(want string) {
	f.Helper()
	var got string
	for _, name := range []string{"app", "db"} {
		if i, err := f.c.Instance(f.Context(), "shop-"+name+"-1"); err == nil {
			got += name + ": " + strings.Join(i.SecurityGroups, " ") + "; "
		}
	}
	groups, err := f.c.SecurityGroups(f.Context())
	require.NoError(f, err)
	var names []string
	for _, g := range groups {
		names = append(names, g.Name)
	}
	slices.Sort(names)
	if got += "groups: " + strings.Join(names, " "); got != want {
		f.Fatalf("got %q, want %q", got, want)
	}
}

func (f fixture) down(options project.DownOptions) {
	f.Helper()
	p, err := project.Open(f.Context(), f.c, "shop", nil)
	require.NoError(f, err)
	require.NoError(f, Down(f.Context(), p.PlanDown(p.Services, options)))
}

func TestIsolationIsChosenOnce(t *testing.T) {
	f := newFixture(t)
	files := compose.Options{WorkingDir: checkout(t, "compose.yaml", openNetworks)}
	f.mustUp(files, project.UpOptions{})
	require.NoError(t, os.WriteFile(filepath.Join(files.WorkingDir, "compose.yaml"), []byte(internalNetworks), 0o600))
	f.mustUp(files, project.UpOptions{})
	f.wantGroups(openShop)
	if !f.check(Of(f.stored()), Options{}).Open || f.check(Of(f.stored()), Options{Isolate: true}).Open {
		t.Error("a review must offer to isolate the project, until that is chosen")
	}

	only := files
	only.Services = []string{"db"}
	f.mustUp(only, project.UpOptions{Services: only.Services, Isolate: true})
	f.mustUp(files, project.UpOptions{NoRecreate: true}) // waits for app
	f.wantGroups(isolatedShop)

	f.down(project.DownOptions{Volumes: true})
	f.wantGroups("groups: ")
	_, err := f.c.UndeleteAndWait(t.Context(), "volume", "shop-data", api.Undelete{})
	require.NoError(t, err)
	f.mustUp(files, project.UpOptions{})
	f.wantGroups(isolatedShop)
}

func TestIsolatedProjectOpensOnlyWithAWarning(t *testing.T) {
	f := newFixture(t)
	f.deploy(uploaded("compose.yaml", internalNetworks), Options{})
	f.wantGroups(isolatedShop)

	review := f.deploy(f.edit("compose.yaml", "internal: true", "internal: false"), Options{})
	if !slices.ContainsFunc(review.Warnings, func(text string) bool { return strings.HasPrefix(text, "opening db:") }) {
		t.Errorf("the warnings are %q", review.Warnings)
	}
	f.wantGroups(openShop)

	s := f.edit("compose.yaml", "internal: false", "internal: true")
	s.PutText("compose.yaml", strings.Replace(contentOf(s, "compose.yaml"), "image: db", "image: db:2", 1))
	f.deploy(s, Options{Isolate: true})
	f.wantGroups(isolatedShop)

	_, err := f.c.RollBackService(t.Context(), "shop-db", false)
	require.NoError(t, err)
	p, err := project.Open(t.Context(), f.c, "shop", nil)
	require.NoError(t, err)
	db, _ := p.Service("shop-db")
	_, err = f.c.WaitServices(t.Context(), []client.ServiceGoal{{Name: db.Name, Revision: db.Revision}}, func(api.Service) {})
	require.NoError(t, err)
	f.wantGroups(isolatedShop)
}

func TestRunWithOpenFilesLeavesTheChoice(t *testing.T) {
	f := newFixture(t)
	files := compose.Options{WorkingDir: checkout(t, "compose.yaml", internalNetworks)}
	write := func(text string) {
		require.NoError(t, os.WriteFile(filepath.Join(files.WorkingDir, "compose.yaml"), []byte(text), 0o600))
	}
	f.mustUp(files, project.UpOptions{})
	write(openNetworks)
	edited, err := compose.Load(t.Context(), compose.Options{WorkingDir: files.WorkingDir, Services: []string{"app"}})
	require.NoError(t, err)
	p, err := project.Find(t.Context(), f.c, edited.Identity, nil)
	require.NoError(t, err)
	_, err = p.PrepareRun(t.Context(), edited, project.RunOptions{Service: "app"}, project.UpOptions{})
	require.NoError(t, err)
	write(internalNetworks)
	f.mustUp(files, project.UpOptions{})
	f.wantGroups(isolatedShop)
}

func TestOneOffIsIsolatedAndForeignGroupIsKept(t *testing.T) {
	f := newFixture(t)
	prepare := func(options project.UpOptions) (api.CreateRun, error) {
		files, err := compose.Load(t.Context(), compose.Options{WorkingDir: checkout(t, "compose.yaml", internalNetworks), Services: []string{"db"}})
		require.NoError(t, err)
		p, err := project.Find(t.Context(), f.c, files.Identity, nil)
		require.NoError(t, err)
		return p.PrepareRun(t.Context(), files, project.RunOptions{Service: "db"}, options)
	}
	_, err := f.c.PutSecurityGroup(t.Context(), "shop--peers-back", api.PutSecurityGroup{})
	require.NoError(t, err)
	if _, err := prepare(project.UpOptions{}); !errors.Is(err, cluster.ErrConflict) {
		t.Fatalf("got %v, want a conflict with the tenant's group", err)
	}
	run, err := prepare(project.UpOptions{TakeOver: true})
	require.NoError(t, err)
	if got := run.Recipe.SecurityGroups; !slices.Equal(got, []string{"shop--internal-back"}) {
		t.Errorf("the one-off container has the groups %v", got)
	}
	f.wantGroups("groups: shop--internal-back shop--peers-back")
}
