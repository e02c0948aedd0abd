package supply

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive/archivetest"
	"github.com/ciaocloud/ciao/internal/require"
)

// fixture is a tenant of an API without nodes.
type fixture struct {
	*testing.T
	api    *apiservertest.API
	c      *client.Client
	said   bytes.Buffer
	engine string // directory of the fake docker program
}

func newFixture(t *testing.T) *fixture {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	a := apiservertest.New(t)
	return &fixture{T: t, api: a, c: a.Client(a.Tenant(apiservertest.Blue))}
}

// project has a workload for each image.
func (f *fixture) project(images ...string) *compose.Project {
	text := "name: shop\nvolumes: [{name: shop-data, image: shop-data}]\nworkloads:\n"
	for n, image := range images {
		text += fmt.Sprintf("- {name: w%d, kind: container, image: %q}\n", n, image)
	}
	files := new(config.Files)
	require.NoError(f, files.Read("compose.yaml", strings.NewReader(text)))
	return &compose.Project{Identity: compose.Identity{Machine: machine.Local()}, Files: files}
}

// up runs the steps of up, checks that a plan accepts what is assumed, and compares the changes.
func (f *fixture) up(p *compose.Project, options Options, want ...string) {
	f.Helper()
	options.Progress = &f.said
	s, err := Prepare(f.Context(), f.c, p, options)
	if err != nil {
		f.Fatalf("%v\n%s", err, &f.said)
	}
	defer s.Close()
	var got []string
	for _, change := range s.Changes {
		if change.Result != api.PutUnchanged {
			got = append(got, fmt.Sprint(change.Name, " ", change.Result))
		}
	}
	if !slices.Equal(got, want) {
		f.Fatalf("the changes are %q, want %q", got, want)
	}
	if plan, err := f.c.Plan(f.Context(), api.PlanRequest{Assumed: s.Assumed}); err != nil || len(plan.Refusals) > 0 {
		f.Fatalf("the plan is refused: %v %v", err, plan.Refusals)
	}
	if !options.DryRun {
		require.NoError(f, s.Send(f.Context()))
		require.NoError(f, s.Collect(f.Context()))
	}
}

func (f *fixture) refuses(p *compose.Project, options Options, says ...string) {
	f.Helper()
	before := f.images()
	_, err := Prepare(f.Context(), f.c, p, options)
	for _, text := range says {
		if err == nil || !strings.Contains(err.Error(), text) {
			f.Errorf("the error %v does not say %q", err, text)
		}
	}
	if after := f.images(); !slices.Equal(before, after) {
		f.Errorf("the images were %v, and are %v", before, after)
	}
}

// images lists the names of the images, with .OLD for a version.
func (f *fixture) images() (names []string) {
	all, err := f.c.Images(f.Context())
	require.NoError(f, err)
	for _, image := range all {
		names = append(names, versionSuffix.ReplaceAllString(image.Name, ".OLD"))
	}
	slices.Sort(names)
	return names
}

func (f *fixture) hasImages(want ...string) {
	f.Helper()
	if got := f.images(); !slices.Equal(got, want) {
		f.Fatalf("the images are %q, want %q", got, want)
	}
}

func write(t testing.TB, name, text string) string {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
	require.NoError(t, os.WriteFile(name, []byte(text), 0o755))
	return name
}

// fakeDocker logs its arguments. A build or pull gives its reference the image in the file next.
const fakeDocker = `#!/bin/sh
cd "${0%/*}"; echo "$*" >>calls
for last; do :; done
file() { echo "image-$1" | tr /: __; }
case "$1 $2 $3" in "image inspect --platform="*) exec cat variant;; esac
case "$1 $2" in
"build --help") echo "  --load  Shorthand";;
build*|pull*) test "$1" = pull -a -e offline && exit 1; test -e next || exit 1; cp next "$(file "$last")"
	for word; do case $word in --tag=*) cp next "$(file "${word#*=}")";; esac; done;;
"image inspect") cat "$(file "$last")" 2>/dev/null || { echo "Error: No such image: $last" >&2; exit 1; };;
"image rm") rm "$(file "$last")";;
"version --format"*) cat native;;
manifest*) cat manifest;;
save*) cat archive;;
esac
`

func inspected(id, architecture, layer string) string {
	return fmt.Sprintf(`[{"Id": %q, "Os": "linux", "Architecture": %q, "RootFS": {"Layers": [%q]}}]`, id, architecture, layer)
}

func archiveOf(t testing.TB, version string) []byte {
	return archivetest.Docker(t, archivetest.Image{Layers: [][]byte{archivetest.Files{"version": []byte(version)}.Tar(t)}})
}

// yields sets what the fake docker program builds or pulls next. Every call gives a new id.
func (f *fixture) yields(version string) {
	if f.engine == "" {
		f.engine = f.TempDir()
		write(f, f.engine+"/docker", fakeDocker)
		f.Setenv("PATH", f.engine+":/usr/bin:/bin")
	}
	write(f, f.engine+"/next", inspected(filepath.Base(f.TempDir()), runtime.GOARCH, version))
	write(f, f.engine+"/archive", string(archiveOf(f, version)))
}

// calls returns the fake docker program's calls since the last time.
func (f *fixture) calls() string {
	text, _ := os.ReadFile(f.engine + "/calls")
	write(f, f.engine+"/calls", "")
	return string(text)
}
