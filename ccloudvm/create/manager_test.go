package create

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// The test binary is its own supervisor, and its own command that can be killed, when these
// variables are set.
const (
	superviseVariable = "CCLOUDVM_TEST_SUPERVISE" // STATE NAME ID
	createVariable    = "CCLOUDVM_TEST_CREATE"    // STATE NAME
)

var self, gone, eventually = vmtest.Self, vmtest.Gone, require.Eventually

func TestMain(m *testing.M) {
	if words := strings.Fields(os.Getenv(superviseVariable)); len(words) > 0 {
		id := strings.Join(words[2:], "")
		if err := supervisor.Run(context.Background(), state.Layout{State: words[0]}, qemu.Prober{}, words[1], id, slog.New(slog.NewTextHandler(os.Stderr, nil))); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	if words := strings.Fields(os.Getenv(createVariable)); len(words) > 0 {
		manager := newManager(words[0])
		_, err := Instance(context.Background(), manager, state.CreateRequest{Workload: "nothing", Name: words[1], Accelerator: "tcg"}, nil)
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// testUID selects a block of loopback addresses that the tests of other packages do not use.
const testUID = 54323

func newManager(dir string) *instance.Manager {
	return &instance.Manager{
		Layout: state.Layout{State: dir, Cache: filepath.Join(dir, "cache")},
		Workloads: workload.Finder{Embedded: fstest.MapFS{
			"nothing.yaml": {Data: []byte("vm: {mem_mib: 128}\n")},
			"broken.yaml":  {Data: []byte("---\nvm: {mem_mib: 128}\n...\n---\nusers: []\nruncmd:\n - echo a: b\n")},
			"huge.yaml":    {Data: []byte("vm: {mem_mib: 16000000}\n")},
		}},
		Caller:    instance.Caller{User: "me", UID: testUID, GID: 1000, Home: dir, Getenv: func(string) string { return "" }, WorkDir: dir, Program: dir},
		Images:    vmtest.EmptyDisks{Dir: dir},
		Supervise: func(name, id string) *exec.Cmd { return self(superviseVariable, dir+" "+name+" "+id) },
		Log:       slog.New(slog.DiscardHandler),
	}
}

func testManager(t *testing.T) *instance.Manager {
	t.Helper()
	require.QEMU(t)
	m := newManager(t.TempDir())
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		names, _ := m.Layout.Names()
		for _, name := range names {
			if err := m.Delete(ctx, name); err != nil {
				t.Errorf("delete %s: %v", name, err)
			}
		}
	})
	return m
}

// nothingLeft checks that no file, socket or process of the instance remains.
func nothingLeft(t *testing.T, m *instance.Manager, name string, pids ...int) {
	t.Helper()
	entries, err := os.ReadDir(filepath.Dir(m.Layout.Dir(name)))
	require.NoError(t, err)
	for _, e := range entries {
		t.Errorf("%s is left", e.Name())
	}
	if sockets, err := qemu.SocketDir(m.Layout.Dir(name)); err == nil { // makes it
		left, _ := os.ReadDir(sockets)
		for _, e := range left {
			t.Errorf("socket %s is left", e.Name())
		}
		os.Remove(sockets)
	}
	for _, pid := range pids {
		eventually(t, fmt.Sprintf("process %d is gone", pid), func() bool { return gone(pid) })
	}
}

// running waits until the instance's QEMU runs and returns the pids of QEMU and its supervisor.
func running(t *testing.T, m *instance.Manager, name string) (qemuPID, supervisorPID int) {
	t.Helper()
	eventually(t, name+" runs", func() bool {
		p, ok := process(m, name)
		run, err := lastRun(m, name)
		qemuPID = p.PID
		return ok && err == nil && !run.Started.IsZero()
	})
	b, err := os.ReadFile(fileOf(m, name, "supervisor.lock"))
	require.NoError(t, err)
	supervisorPID, err = strconv.Atoi(regexp.MustCompile(`[0-9]+`).FindString(string(b)))
	require.NoError(t, err)
	return qemuPID, supervisorPID
}

func fileOf(m *instance.Manager, name, file string) string {
	return filepath.Join(m.Layout.Dir(name), file)
}

func process(m *instance.Manager, name string) (qemu.Process, bool) {
	p, err := qemu.Attach(m.Layout.Dir(name))
	return p, err == nil
}

func lastRun(m *instance.Manager, name string) (state.Run, error) {
	return statefile.ReadJSON[state.Run](fileOf(m, name, "run.json"))
}

// reopen returns a creation that holds an existing instance.
func reopen(t *testing.T, m *instance.Manager, name string) *creation {
	t.Helper()
	d, err := m.Reopen(t.Context(), name)
	require.NoError(t, err)
	t.Cleanup(d.Close)
	return &creation{Manager: m, draft: d, record: d.Record, guest: newProvisioning(name, d, nil)}
}

// files is a machine that consists of a directory and the notes of a supervisor.
type files struct {
	dir string
	run state.Run
}

func (f files) Logs() (events, console string) {
	return filepath.Join(f.dir, "events.jsonl"), filepath.Join(f.dir, "console.log")
}
func (f files) Run() (state.Run, error) { return f.run, nil }
func (f files) Supervised() bool        { return true }
