package source

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/internal/require"
)

// fixture is a simulated cluster, and a member of one of its tenants. Its project is named shop.
type fixture struct {
	*testing.T
	api *apiservertest.API
	c   *client.Client
}

func newFixture(t *testing.T) fixture {
	t.Parallel()
	a := apiservertest.NewCluster(t)
	return fixture{t, a, a.As(cluster.RoleMember, apiservertest.Blue)}
}

// uploaded returns a new source from pairs of a name and its content.
func uploaded(pairs ...string) Source {
	s := Source{Name: "shop"}
	for pair := range slices.Chunk(pairs, 2) {
		s.Put(pair[0], []byte(pair[1]))
	}
	return s
}

func (f fixture) check(s Source, o Options) *Review {
	f.Helper()
	review, err := Check(f.Context(), f.c, s, o)
	require.NoError(f, err)
	return review
}

// deploy checks and deploys a source, and compares the steps that change something.
func (f fixture) deploy(s Source, o Options, want ...string) *Review {
	f.Helper()
	review := f.check(s, o)
	if len(review.Refusals) > 0 {
		f.Fatalf("refused: %+v", review.Refusals)
	}
	if got := changes(review.Steps); want != nil && strings.Join(got, ", ") != strings.Join(want, ", ") {
		f.Fatalf("the steps are %q, want %q", got, want)
	}
	_, err := Deploy(f.Context(), f.c, s, o, review.Digest, nil)
	require.NoError(f, err)
	return review
}

// changes lists the steps that change something, without the workloads of services.
func changes(steps []deploy.Result) (lines []string) {
	for _, r := range steps {
		if r.Result != string(api.PutUnchanged) && r.Kind != "workload" {
			lines = append(lines, fmt.Sprint(r.Kind, " ", r.Name, " ", r.Result))
		}
	}
	return lines
}

// refuses expects one refusal, whose text contains that of want.
func (f fixture) refuses(s Source, o Options, want Remark) *Review {
	f.Helper()
	review := f.check(s, o)
	if len(review.Refusals) != 1 || review.Digest != "" {
		f.Fatalf("got %+v with the digest %q, want %+v", review.Refusals, review.Digest, want)
	}
	got := review.Refusals[0]
	if strings.Contains(got.Text, want.Text) {
		got.Text = want.Text
	}
	if got != want {
		f.Errorf("got %+v, want %+v", review.Refusals[0], want)
	}
	return review
}

func (f fixture) stored() api.SourceFiles {
	f.Helper()
	stored, err := f.c.SourceFiles(f.Context(), "shop")
	require.NoError(f, err)
	return stored
}

// edit returns the stored source with one replacement in a file.
func (f fixture) edit(name, old, text string) Source {
	f.Helper()
	s := Of(f.stored())
	if !strings.Contains(contentOf(s, name), old) {
		f.Fatalf("%s has no %q: %q", name, old, contentOf(s, name))
	}
	s.PutText(name, strings.Replace(contentOf(s, name), old, text, 1))
	return s
}

func contentOf(s Source, name string) string {
	for _, file := range s.Files {
		if file.Name == name {
			return string(file.Content) + string(file.Omitted)
		}
	}
	return ""
}

// checkout writes pairs of a name and its content to a new directory named shop.
func checkout(t *testing.T, pairs ...string) string {
	dir := filepath.Join(t.TempDir(), "shop")
	for pair := range slices.Chunk(pairs, 2) {
		path := filepath.Join(dir, pair[0])
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, []byte(pair[1]), 0o600))
	}
	return dir
}

// up does what `ciao compose up` does, and returns the warnings.
func (f fixture) up(files compose.Options, options project.UpOptions) (warnings string, err error) {
	f.Helper()
	loaded, err := compose.Load(f.Context(), files)
	require.NoError(f, err)
	p, err := project.Find(f.Context(), f.c, loaded.Identity, func(event deploy.Event) {
		if warning, ok := event.(deploy.Warning); ok {
			warnings += warning.Text
		}
	})
	require.NoError(f, err)
	_, err = Up(f.Context(), p, loaded, options)
	return warnings, err
}

func (f fixture) mustUp(files compose.Options, options project.UpOptions) {
	f.Helper()
	if warnings, err := f.up(files, options); err != nil || warnings != "" {
		f.Fatalf("%v; warnings: %s", err, warnings)
	}
}
