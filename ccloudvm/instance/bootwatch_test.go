package instance

import (
	"errors"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
)

// TestDialNamesTheCause: more time would not help any of these guests.
func TestDialNamesTheCause(t *testing.T) {
	const panicLine = "[ 2.0] Kernel panic - not syncing: Attempted to kill init!\r\n"
	for _, tt := range []struct {
		name    string
		refuses bool
		console string // written again and again
		run     state.Run
		want    string
	}{
		{name: "panic loop", console: panicLine, want: "vm does not boot: Kernel panic - not syncing: Attempted to kill init!"},
		{name: "QEMU has ended", run: state.Run{Ended: time.Unix(1, 0), How: state.Panicked}, want: state.Panicked},
		{name: "bad fstab", console: "You are in emergency mode. After logging in\r\n", want: "/etc/fstab; `ccloudvm console vm`"},
		{name: "AllowUsers", refuses: true, want: "check AllowUsers"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			m := newManager(t.TempDir())
			require.NoError(t, os.MkdirAll(m.Layout.Dir("vm"), 0o700))
			g := vmtest.NewFakeGuest(t, m.Layout.Dir("vm"))
			at := netip.MustParseAddrPort(g.Listener.Addr().String())
			r := &state.Record{Name: "vm", User: vmtest.RefusedUser, HostKey: g.Host.PublicLine, Address: at.Addr(), Complete: true}
			r.Spec.VM.Ports = []ccloudvm.Port{{Host: int(at.Port()), Guest: ccloudvm.SSHPort}}
			if !tt.refuses {
				r.Spec.VM.Ports[0].Host = silentPort(t)
			}
			require.NoError(t, state.WriteJSON(m.Layout.File("vm", state.RunFile), tt.run))
			console, err := os.Create(m.Layout.ConsoleLog("vm"))
			require.NoError(t, err)
			defer console.Close()
			console.WriteString(strings.Repeat(panicLine, 3)) // of an earlier boot
			go func() {
				for wait.Sleep(t.Context(), state.PollEvery) == nil {
					console.WriteString(tt.console)
				}
			}()
			if _, err := m.dial(t.Context(), r, time.Hour, nil); !errors.Is(err, ccloudvm.ErrGuest) || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("dial = %v, want %q", err, tt.want)
			}
		})
	}
}

func TestSlowBootShowsProgress(t *testing.T) {
	var said string
	w := watchBoot(state.Layout{State: t.TempDir()}, &state.Record{Name: "vm"}, func(e Event) { said += e.Text })
	run := state.Run{Started: w.began, Accelerator: qemu.Accelerator{Kind: qemu.TCG}}
	at := func(elapsed time.Duration, want string) {
		t.Helper()
		said = ""
		w.progress(run, w.began.Add(elapsed))
		if !strings.HasSuffix(said, want) || want == "" && said != "" {
			t.Errorf("after %v it says %q, want %q", elapsed, said, want)
		}
	}
	at(time.Second, "")
	at(time.Minute, "which is starting")
	at(2*time.Minute, "")
	w.read([]byte("Cloud-init v. 22.4.2 running 'init' at noon"))
	at(3*time.Minute, "starting its services")
	run.Accepted = w.began.Add(3 * time.Minute)
	at(4*time.Minute, "waiting for SSH in vm")
	at(5*time.Minute, state.ConsoleHint("vm"))
	at(6*time.Minute, "")
}

// silentPort accepts connections and never answers, as QEMU does for a guest without a network.
func silentPort(t *testing.T) int {
	at, err := newListener(t, netip.MustParseAddr("127.0.0.1"))
	require.NoError(t, err)
	return int(at.Port())
}
