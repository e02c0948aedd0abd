package instance

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/pidfd"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestDerive(t *testing.T) {
	done := &state.Record{Name: "vm", Complete: true}
	undone := &state.Record{Name: "vm"}
	started := state.Run{Started: time.Unix(1, 0)}
	tests := []struct {
		name   string
		facts  facts
		want   ccloudvm.State
		reason string // part of it
	}{
		{"being made", facts{record: undone, beingMade: true, alive: true, supervised: true}, ccloudvm.StateCreating, ""},
		{"its maker was killed", facts{record: undone, alive: true, supervised: true}, ccloudvm.StateFailed, "interrupted"},
		{"kept after a failure", facts{record: &state.Record{Failure: "no"}, alive: true}, ccloudvm.StateFailed, "no"},
		{"running", facts{record: done, alive: true, supervised: true, status: qemu.Running}, ccloudvm.StateRunning, ""},
		{"no supervisor", facts{record: done, alive: true, status: qemu.Running}, ccloudvm.StateRunning, "ccloudvm start"},
		{"silent", facts{record: done, alive: true, supervised: true, statusErr: errors.New("x")}, ccloudvm.StateUnresponsive, "ccloudvm quit"},
		{"disk full", facts{record: done, alive: true, supervised: true, status: qemu.IOError, run: state.Run{Warning: "full"}}, ccloudvm.StateUnresponsive, "full"},
		{"disk too full for notes", facts{record: done, alive: true, supervised: true, status: qemu.IOError}, ccloudvm.StateUnresponsive, "free some space"},
		{"panicked", facts{record: done, alive: true, supervised: true, status: qemu.Panicked}, ccloudvm.StateFailed, "panicked"},
		{"internal error", facts{record: done, alive: true, supervised: true, status: qemu.InternalError}, ccloudvm.StateFailed, "internal error"},
		{"off, not yet gone", facts{record: done, alive: true, status: qemu.Off}, ccloudvm.StateStopped, "shut down"},
		{"stopped", facts{record: done, run: state.Run{Started: time.Unix(1, 0), Ended: time.Unix(2, 0), How: "the guest shut down"}}, ccloudvm.StateStopped, "the guest shut down"},
		{"exit not recorded yet", facts{record: done, run: started, supervised: true}, ccloudvm.StateStopped, ""},
		{"silent with saved memory", facts{record: done, alive: true, suspended: true, statusErr: errors.New("x")}, ccloudvm.StateUnresponsive, "discards the saved memory"},
		{"both killed", facts{record: done, run: started}, ccloudvm.StateFailed, "killed"},
		{"did not start", facts{record: done, run: state.Run{Failure: "no such CPU"}}, ccloudvm.StateStopped, "no such CPU"},
		{"never started", facts{record: done}, ccloudvm.StateStopped, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			state, reason := derive(tt.facts)
			if state != tt.want || !strings.Contains(reason, tt.reason) || (tt.reason == "") != (reason == "") {
				t.Errorf("derive = %s, %q; want %s, %q", state, reason, tt.want, tt.reason)
			}
		})
	}
}

func TestQEMUExitsDuringAStatusQuery(t *testing.T) {
	m := newManager(t.TempDir())
	require.NoError(t, os.MkdirAll(m.Layout.Dir("vm"), 0o700))
	require.NoError(t, state.WriteJSON(m.Layout.File("vm", state.SuspendedFile), state.Suspension{}))
	process := exec.CommandContext(t.Context(), "sleep", "infinity")
	require.NoError(t, process.Start())
	stat, err := pidfd.Lookup(process.Process.Pid)
	require.NoError(t, err)
	require.NoError(t, state.WriteJSON(m.Layout.File("vm", "qemu.pid"), qemu.Process{PID: stat.PID, Started: stat.Start, Boot: stat.Boot}))
	defer m.Layout.RemoveSockets("vm")

	// The query first reads the context's deadline, after the process has been found alive.
	ctx := deadlineHook{t.Context(), sync.OnceFunc(func() {
		process.Process.Kill()
		process.Wait()
	})}
	if i := m.describe(ctx, &state.Record{Name: "vm", Complete: true}, false); i.State != ccloudvm.StateSuspended {
		t.Errorf("the instance is %s: %s", i.State, i.Reason)
	}
}

// deadlineHook is a context that calls a function whenever its deadline is read.
type deadlineHook struct {
	context.Context
	hook func()
}

func (c deadlineHook) Deadline() (time.Time, bool) {
	c.hook()
	return c.Context.Deadline()
}

func TestChooseAddress(t *testing.T) {
	for uid, want := range map[int]string{0: "127.255.0.1", 33: "127.255.33.1", 1000: "127.3.232.1", 65534: "127.255.254.1", 131071: "127.255.255.1"} {
		got, err := chooseAddress(uid, nil, nil, nil)
		if err != nil || got.String() != want {
			t.Errorf("the first address of user %d is %v, %v; want %s", uid, got, err, want)
		}
	}
	const uid = 54321
	first, err := chooseAddress(uid, nil, nil, nil)
	require.NoError(t, err)
	l, err := newListener(t, first)
	require.NoError(t, err)
	port := ccloudvm.Port{Host: int(l.Port()), Guest: 22}
	second, err := chooseAddress(uid, nil, []ccloudvm.Port{port}, nil)
	if err != nil || second != first.Next() {
		t.Errorf("with the first one's port in use: %v, %v; want %v", second, err, first.Next())
	}
	third, err := chooseAddress(uid, []netip.Addr{first, second}, []ccloudvm.Port{port}, nil)
	if err != nil || third != second.Next() {
		t.Errorf("with two taken: %v, %v; want %v", third, err, second.Next())
	}
	var all []netip.Addr
	for n := range 254 {
		a := first.As4()
		a[3] = byte(n + 1)
		all = append(all, netip.AddrFrom4(a))
	}
	if _, err := chooseAddress(uid, all, nil, nil); !errors.Is(err, ccloudvm.ErrHost) {
		t.Errorf("with all taken: %v", err)
	}
	if err := checkAddress(first, []ccloudvm.Port{port}); !errors.Is(err, ccloudvm.ErrHost) || !strings.Contains(err.Error(), "--hostip") {
		t.Errorf("an address in use: %v", err)
	}
}
