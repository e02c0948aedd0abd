package instance

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
)

// TestRecordOfTheFirstRelease opens an instance that ccloudvm 0.1 made, and builds
// the same machine from it.
func TestRecordOfTheFirstRelease(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/first")); err != nil {
		t.Fatal(err)
	}
	m := newManager(dir)
	list, err := m.List(t.Context())
	if err != nil || len(list) != 1 {
		t.Fatalf("%+v, %v; want one instance", list, err)
	}
	got, err := m.Get(t.Context(), "web")
	if err != nil {
		t.Fatal(err)
	}
	if got.State != ccloudvm.StateStopped || got.SSHPort != 10022 || got.MemMiB != 256 || len(got.Phases) != 2 || len(got.Mounts) != 1 {
		t.Errorf("%+v", got)
	}

	r, err := m.Layout.Load("web")
	if err != nil {
		t.Fatal(err)
	}
	built, err := supervisor.Machine(r, state.Layout{State: "/home/me/.local/share/ccloudvm"}, qemu.Accelerator{Kind: qemu.TCG}, "/run/sockets")
	if err != nil {
		t.Fatal(err)
	}
	has, err := built.Args()
	if err != nil {
		t.Fatal(err)
	}
	arguments, err := os.ReadFile("testdata/first/arguments")
	if err != nil {
		t.Fatal(err)
	}
	for want := range strings.Lines(string(arguments)) {
		if want = strings.TrimSuffix(want, "\n"); !slices.Contains(has, want) {
			t.Errorf("QEMU was started with %s, and is started with\n%s", want, strings.Join(has, "\n"))
		}
	}
}
