package project

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/create"
	"github.com/ciaocloud/ciao/ccloudvm/forward"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/workloads"
)

// fixture is a home with the project "my app" and the directory "outside". Its VMs get disks and
// records, and fail to launch.
type fixture struct {
	*testing.T
	m    *instance.Manager
	home string
}

func newFixture(t *testing.T, text string) *fixture {
	home, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	embedded, err := fs.Sub(workloads.Files, "ccloudvm")
	require.NoError(t, err)
	f := &fixture{t, &instance.Manager{
		Layout:    state.Layout{State: home + "/state", Cache: home + "/cache"},
		Workloads: workload.Finder{Embedded: embedded, Dirs: []string{home + "/outside"}},
		Caller:    instance.Caller{User: "me", UID: 54329, Home: home, WorkDir: home + "/my app", Getenv: func(string) string { return "" }},
		Images:    vmtest.EmptyDisks{Dir: home},
		Supervise: func(string, string) *exec.Cmd { return exec.Command("false") },
		Alias:     Resolve,
		Log:       slog.New(slog.DiscardHandler),
	}, home}
	f.write("outside/mine.yaml", "version: 1\n")
	f.write("my app/sub/base.yaml", "version: 1\n")
	f.edit(text)
	t.Cleanup(func() {
		names, _ := f.m.Layout.Names()
		for _, name := range names {
			require.NoError(t, f.m.Delete(context.Background(), name))
		}
	})
	return f
}

func (f *fixture) write(name, text string) {
	path := filepath.Join(f.home, name)
	require.NoError(f, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(f, os.WriteFile(path+"~", []byte(text), 0o644))
	require.NoError(f, os.Rename(path+"~", path))
}

func (f *fixture) edit(text string) {
	f.write("my app/"+File, strings.ReplaceAll("version: 1\n"+text+"\n", "\n", "\r\n"))
}

func (f *fixture) project() *Project {
	p, err := FindOrDetect(f.m)
	require.NoError(f, err)
	return p
}

func deny(requests []string) error {
	return refuse(ccloudvm.ErrInvalid, "asked to %s", strings.Join(requests, "; "))
}

func allow([]string) error { return nil }

// launched is in the error of an up that got as far as starting QEMU.
const launched = "exited immediately"

// up returns what Up said, and its error.
func (f *fixture) up(ask func([]string) error, adopt ...string) (said string) {
	_, err := f.project().Up(f.Context(), Options{
		Request: state.CreateRequest{Accelerator: "tcg"}, Ask: ask, Adopt: adopt,
		Offer: func(request string, _ bool) bool { return ask([]string{request}) == nil },
		Say:   func(format string, args ...any) { said += fmt.Sprintf(format+"\n", args...) },
		Show:  func(work func(instance.Report) (ccloudvm.Instance, error)) error { _, err := work(nil); return err },
	})
	return said + fmt.Sprint(err)
}

// stopped gives the project the stopped VM my-app.
func (f *fixture) stopped() *fixture {
	require.QEMU(f)
	f.says(f.up(allow), launched)
	require.NoError(f, f.m.Amend(f.Context(), "my-app", func(r *state.Record) { r.Complete, r.Failure = true, "" }))
	return f
}

func (f *fixture) record() *state.Record {
	r, err := f.m.Record("my-app")
	require.NoError(f, err)
	return r
}

func (f *fixture) says(got any, want string) {
	f.Helper()
	if text := strings.ReplaceAll(fmt.Sprint(got), f.home, "~"); !strings.Contains(text, want) {
		f.Errorf("got %s\nwant %s", text, want)
	}
}

func (f *fixture) resolves(dir, name, want string) {
	f.Helper()
	f.m.Caller.WorkDir = filepath.Join(f.home, dir)
	f.says(fmt.Sprintln(f.m.Resolve(name)), want)
}

func TestRepeatedAndParallelUpsMakeOneVM(t *testing.T) {
	require.QEMU(t)
	f := newFixture(t, "")
	var group sync.WaitGroup
	for range 2 {
		group.Go(func() { f.says(f.up(deny), "continue with `ccloudvm up`") })
	}
	group.Wait()
	f.says(fmt.Sprint(f.m.Layout.Names()), "[my-app]")
	_, err := create.Resume(t.Context(), f.m, "my-app", state.CreateRequest{}, nil) // it would trust the file
	f.says(err, "belongs to a project")
}

func TestVMBelongsToItsDirectory(t *testing.T) {
	f := newFixture(t, "").stopped()
	f.write("clone/"+File, "version: 1\n")
	f.resolves("clone", "", "has no VM")
	f.resolves("clone", "my-app", "my-app <nil>")
	_, err := f.m.Clone(t.Context(), "my-app", instance.CloneOptions{Names: []string{"copy"}})
	require.NoError(t, err)
	f.resolves("outside", "", "specify an instance")
	require.NoError(t, os.Remove(f.home+"/my app/"+File))
	f.resolves("my app/sub", "", "my-app <nil>")
	if f.project().id == f.project().Dir {
		return // without birth times, moves are not recognized
	}
	f.edit("")
	require.NoError(t, os.Rename(f.home+"/my app", f.home+"/moved"))
	f.edit("")
	f.resolves("my app", "", "has no VM")
	f.resolves("moved/sub", "", "my-app <nil>")
	f.says(WorkDir(f.m, "my-app"), "~/my app/sub")
	f.says(f.up(deny), launched)
	f.says(WorkDir(f.m, "my-app"), "~/moved/sub")
	f.says(f.record().Spec.VM.Mounts, "[{path-project  ~/moved ~/my app false false}]")

	f.resolves("clone", "", "has no VM")
	f.says(f.up(deny, "my-app"), launched)
	f.resolves("clone", "", "my-app <nil>")
}

func TestUnreadableRecordIsNotAMissingVM(t *testing.T) {
	f := newFixture(t, "project: {}").stopped()
	f.write("state/instances/my-app/instance.json", "{")
	f.resolves("my app", "", "cannot read the record of my-app")
}

func TestOnlyInstanceIsTheDefaultUntilTheFirstUp(t *testing.T) {
	f := newFixture(t, "wrong: key")
	draft, err := f.m.Reserve(t.Context(), &state.Record{Name: "plain"})
	require.NoError(t, err)
	draft.Close()
	f.resolves("my app", "", "plain <nil>")
	f.write("declared/"+File, "version: 1\nproject: {}\n")
	f.resolves("declared", "", "has no VM")
	f.resolves("my app", "", "plain <nil>")
	f.says(f.up(deny), File+":2:1")
	f.resolves("my app", "", "has no VM")
}

func TestEditsKeepTheVM(t *testing.T) {
	f := newFixture(t, "vm: {ports: [{host: 8001, guest: 1}]}").stopped()
	_, err := f.m.Edit(t.Context(), "my-app", state.Overrides{MemMiB: 256, Ports: []ccloudvm.Port{{Host: 8002, Guest: 2}}}, instance.Removal{})
	require.NoError(t, err)
	before := f.record()
	f.edit("vm:\n  cpus: 2\n  disc_gib: 20")
	f.says(f.up(deny), File+":4:3")
	f.edit("vm: {cpus: 2}\n---\nruncmd: date")
	f.says(f.up(deny), File+":4:")
	f.says(asJSON(f.record()), strings.ReplaceAll(asJSON(before), f.home, "~"))

	f.edit("base_image: debian-13\nvm: {cpus: 2, disk_gib: 20}\n---\nruncmd: [date]")
	for range 2 {
		f.says(f.up(deny), "need a new VM: base_image, the cloud-config.")
	}
	f.says(f.record().UUID, before.UUID)
	f.says(asJSON(f.record().Spec.VM), `{"mem_mib":256,"cpus":2,"disk_gib":20,"ports":[{"host":10022,"guest":22},{"host":8002,"guest":2}]`)
}

func TestMachines(t *testing.T) {
	f := newFixture(t, "vm: {cpus: 3}\nproject:\n  up: [a]\n  machines:\n    web: {}\n    db: {inherits: debian-13, up: [], vm: {cpus: 2}}")
	machines, err := f.project().load(t.Context(), deny)
	require.NoError(t, err)
	for i, want := range []string{"web [a] 3 debian-12", "db [] 2 debian-13"} {
		m := machines[i]
		spec := m.link.Applied
		f.says(fmt.Sprintln(m.Name, m.Up, spec.VM.CPUs, spec.BaseImage, spec.VM.Networks), want+" ["+machines[0].link.Network+"]")
		draft, err := f.m.Reserve(t.Context(), &state.Record{Spec: spec, Project: &m.link})
		require.NoError(t, err)
		draft.Close()
	}
	f.resolves("my app", "", "VMs: my-app-db, my-app-web")
	f.resolves("my app", "db", "my-app-db <nil>")
	require.NoError(t, os.Mkdir(f.m.Layout.Dir("db"), 0o700))
	f.resolves("my app", "db", "both a machine of this project and another VM")
}

func TestProjectsOfThisRepositoryNeedNoConsent(t *testing.T) {
	for _, dir := range []string{"../..", "../../examples/project"} {
		text, err := os.ReadFile(filepath.Join(dir, File))
		require.NoError(t, err)
		f := newFixture(t, "")
		f.write("ciao/go.mod", "module github.com/ciaocloud/ciao\n")
		f.write("ciao/"+File, string(text))
		f.m.Caller.WorkDir = f.home + "/ciao"
		_, err = f.project().load(t.Context(), deny)
		require.NoError(t, err)
	}
}

func TestEveryWebServerGetsAURL(t *testing.T) {
	onlyLocalhost := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.Host, "localhost:") {
			w.WriteHeader(http.StatusBadRequest)
		}
	})
	for _, server := range []*httptest.Server{httptest.NewServer(onlyLocalhost), httptest.NewTLSServer(onlyLocalhost)} {
		t.Cleanup(server.Close)
		at := netip.MustParseAddrPort(server.Listener.Addr().String())
		for local, want := range map[bool]string{false: server.URL + " 400", true: strings.Replace(server.URL, "127.0.0.1", "localhost", 1) + " 200"} {
			list := VM{Localhost: local}.endpoints([]forward.Status{{Address: at.Addr(), Host: int(at.Port()), Active: true}})
			probe(t.Context(), list, stepLimit)
			if got := fmt.Sprint(list[0].URL, " ", list[0].Code); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	}
}
