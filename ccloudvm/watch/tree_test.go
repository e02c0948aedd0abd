package watch

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/internal/require"
)

// fixture is a tree on a real directory.
type fixture struct {
	*tree
	t     *testing.T
	marks int
}

func shell(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func newFixture(t *testing.T, l limits, setUp string) *fixture {
	t.Helper()
	dir := t.TempDir()
	shell(t, dir, setUp)
	tree, err := newTree(Mount{Path: dir}, l, func(path string) bool { return filepath.Base(path) == "skipped" })
	require.NoError(t, err)
	t.Cleanup(func() { tree.watcher.Close() })
	return &fixture{tree: tree, t: t}
}

// do runs a script, and settles all of its events: a marker file shows where they end.
func (f *fixture) do(script string) {
	f.t.Helper()
	shell(f.t, f.mount.Path, script)
	f.marks++
	mark := f.onHost(fmt.Sprint(f.marks, "-shm")) // a name that the tree ignores
	require.NoError(f.t, os.WriteFile(mark, nil, 0o644))
	for e := range f.watcher.Events {
		if e.Name == mark {
			break
		}
		f.note(e)
	}
	f.settle()
}

// sent returns all batches, as "PE path" in the agent's order.
func (f *fixture) sent() (lines []string) {
	for f.pending() {
		for _, c := range f.next() {
			lines = append(lines, fmt.Sprintf("%c%c %s", c.pin, c.event, c.path))
		}
	}
	return lines
}

func (f *fixture) expect(want string) {
	f.t.Helper()
	got := slices.Compact(slices.Sorted(slices.Values(f.sent())))
	if diff := cmp.Diff(want, strings.Join(got, ", ")); diff != "" {
		f.t.Errorf("changes (-want +got):\n%s", diff)
	}
}

var roomy = limits{dirs: 100, files: 100, backlog: 100, storm: 100, batch: 3}

const project = `mkdir -p src/lib node_modules/x target skipped; echo > src/a; echo > src/lib/b; echo > target/CACHEDIR.TAG
printf '\0' > db; printf '\0' > program; chmod +x program; ln -s src link`

func TestInitialPins(t *testing.T) {
	got := newFixture(t, roomy, project).sent()
	if diff := cmp.Diff([]string{"d- .", "d- ./src", "d- ./src/lib", "f- ./src/a", "f- ./src/lib/b"}, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestChanges(t *testing.T) {
	for name, steps := range map[string][]string{ // scripts, each followed by its changes
		"write":                 {"echo 1 >> src/a; echo 2 >> src/a", "fw ./src/a"},
		"atomic save":           {"echo 1 > src/.a; mv src/.a src/a", "-x ./src/.a, rw ./src/a"},
		"delete":                {"rm src/a", "-x ./src/a"},
		"binary data":           {`printf '\0' > src/a`, "-w ./src/a"},
		"odd name":              {"echo > 'a b\n\xff'", "rw ./a b\n\xff"},
		"not watched":           {"echo > node_modules/x/y; echo > target/y; echo > skipped/y; echo > db-shm", ""},
		"a program":             {"echo >> program", "-a ./program", `chown "$(id -u)" program`, "", "chmod 700 program", "-a ./program"},
		"a setuid program":      {"chmod u+s program", "-- ./program"},
		"directory attributes":  {`chown "$(id -u)" src`, "", "chmod 700 src", "da ./src"},
		"directory time":        {"touch -m . src", ""},
		"new tree":              {"mkdir -p n/m; echo > n/m/c", "da ./n, da ./n/m, rw ./n/m/c", "echo > n/m/c", "fw ./n/m/c"},
		"file to directory":     {"rm src/a; mkdir src/a", "-x ./src/a, da ./src/a"},
		"directory to symlink":  {"mv src/lib skipped; ln -s .. src/lib", "-a ./src/lib, -x ./src/lib, -x ./src/lib/b"},
		"recreated keeps a pin": {"rm -r src/lib; mkdir src/lib", "-x ./src/lib/b, d- ./src/lib", "echo > src/lib/c", "rw ./src/lib/c"},
		"renamed tree": {
			"mv src app", "-x ./src, -x ./src/a, -x ./src/lib, -x ./src/lib/b, da ./app, da ./app/lib, rw ./app/a, rw ./app/lib/b",
			"echo > app/lib/b", "fw ./app/lib/b",
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, roomy, project)
			f.sent()
			for step := range slices.Chunk(steps, 2) {
				f.do(step[0])
				f.expect(step[1])
			}
		})
	}
}

func TestLostEventsAreFoundByAScan(t *testing.T) {
	f := newFixture(t, roomy, "mkdir src; echo > src/a; echo > src/b")
	f.sent()
	shell(t, f.mount.Path, "echo > src/a; rm src/b; mkdir new")
	f.overflow = true
	f.settle()
	f.expect("-x ./src/b, d- ., d- ./src, da ./new, rw ./src/a")
}

func TestAnEditOvertakesACheckout(t *testing.T) {
	l := roomy
	l.storm = 2
	f := newFixture(t, l, "touch a b c edited")
	f.sent()
	f.do("for f in a b c; do echo > $f; done")
	f.do("echo > edited")
	want := []string{"-- ./c", "-- ./edited", "fw ./edited", "fw ./c", "fw ./b", "fw ./a"}
	if diff := cmp.Diff(want, f.sent()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestLimitsAreReported(t *testing.T) {
	f := newFixture(t, limits{dirs: 3, files: 1, backlog: 4, storm: 4, batch: 4}, "mkdir -p a/deep b; touch top a/f")
	f.expect("d- ., d- ./a, d- ./b, f- ./top")
	if watches := f.watcher.WatchList(); len(watches) != 3 {
		t.Errorf("it watches %q", watches)
	}
	f.do("touch b/1 b/2 b/3")
	f.do("touch 4 5")
	for _, want := range []string{"incomplete: ", "top 3 directories", "top 1 files", "more than 4 files changed"} {
		if !strings.Contains(f.status(), want) {
			t.Errorf("the status %q lacks %q", f.status(), want)
		}
	}
}
