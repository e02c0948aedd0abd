package instance

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/require"
)

// superviseVariable makes the test binary a supervisor: STATE NAME ID.
const superviseVariable = "CCLOUDVM_TEST_SUPERVISE"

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
	os.Exit(m.Run())
}

func newManager(dir string) *Manager {
	return &Manager{
		Layout:    state.Layout{State: dir, Cache: filepath.Join(dir, "cache")},
		Caller:    Caller{User: "me", UID: 1000, GID: 1000, Home: dir, Getenv: func(string) string { return "" }, WorkDir: dir, Program: dir},
		Images:    vmtest.EmptyDisks{Dir: dir},
		Supervise: func(name, id string) *exec.Cmd { return self(superviseVariable, dir+" "+name+" "+id) },
		Log:       slog.New(slog.DiscardHandler),
	}
}

func testManager(t *testing.T) *Manager {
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
func nothingLeft(t *testing.T, m *Manager, name string, pids ...int) {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(m.Layout.State, state.InstancesDir))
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
func running(t *testing.T, m *Manager, name string) (qemuPID, supervisorPID int) {
	t.Helper()
	eventually(t, name+" runs", func() bool {
		p, ok := m.Layout.Process(name)
		run, err := m.Layout.Run(name)
		qemuPID = p.PID
		return ok && err == nil && !run.Started.IsZero()
	})
	b, err := os.ReadFile(m.Layout.File(name, state.SupervisorLockFile))
	require.NoError(t, err)
	supervisorPID, err = strconv.Atoi(regexp.MustCompile(`[0-9]+`).FindString(string(b)))
	require.NoError(t, err)
	return qemuPID, supervisorPID
}

func newListener(t *testing.T, addr netip.Addr) (netip.AddrPort, error) {
	l, err := net.Listen("tcp4", netip.AddrPortFrom(addr, 0).String())
	if err != nil {
		return netip.AddrPort{}, err
	}
	t.Cleanup(func() { l.Close() })
	return netip.ParseAddrPort(l.Addr().String())
}

// emptyGuest runs a complete instance whose disk is empty, and returns the pids of QEMU and its
// supervisor.
func emptyGuest(t *testing.T, m *Manager, name string) (qemuPID, supervisorPID int) {
	t.Helper()
	base, err := m.Images.Ensure(t.Context(), image.Request{}, nil)
	require.NoError(t, err)
	vm := ccloudvm.VM{MemMiB: 128, CPUs: 1, DiskGiB: 1, Ports: []ccloudvm.Port{{Host: ccloudvm.DefaultSSHHostPort, Guest: ccloudvm.SSHPort}}}
	d, err := m.Reserve(t.Context(), &state.Record{Name: name, User: "me", Image: base, Accelerator: "tcg", Complete: true, Spec: ccloudvm.Spec{VM: vm}})
	require.NoError(t, err)
	defer d.Close()
	require.NoError(t, d.MakeDisk(t.Context()))
	_, err = d.Identify(workload.Workspace{}, nil)
	require.NoError(t, err)
	_, err = d.Launch(t.Context())
	require.NoError(t, err)
	return running(t, m, name)
}
