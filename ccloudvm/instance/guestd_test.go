package instance

import (
	"errors"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestDevelopmentVMGuestdIsReplaced kills and stops the processes between a command and its guest.
func TestDevelopmentVMGuestdIsReplaced(t *testing.T) {
	require.Slow(t)
	m := testManager(t)
	withPython(t, m, tinyGuest(t, m, "vm"))
	run := func(script string) (string, error) {
		g, err := m.Enter(t.Context(), "vm")
		require.NoError(t, err)
		defer g.Close()
		_, err = g.Guestd(t.Context())
		require.NoError(t, err)
		var out guest.Output
		err = g.Run(t.Context(), guest.Command{Argv: []string{"sh", "-c", script}, Stdout: &out})
		return strings.TrimSpace(out.String()), err
	}
	resident := func() string {
		pid, err := run(`grep -q $PPID /run/ccloudvm/guestd.pid && echo $PPID`)
		require.NoError(t, err)
		return pid
	}

	first := resident()
	if _, err := run("kill -9 $PPID; sleep 600"); !errors.Is(err, guest.ErrLost) {
		t.Errorf("a command whose guestd was killed: %v", err)
	}
	second := resident()
	if second == first {
		t.Error("the killed guestd still answers")
	}

	m.killSupervisor(t.Context(), "vm")
	if resident() != second || m.Layout.SupervisorPID("vm") == 0 {
		t.Error("the next command has not given the same guestd a new supervisor")
	}

	client, err := m.EnterSSH(t.Context(), "vm")
	require.NoError(t, err)
	defer client.Close()
	require.NoError(t, client.Run(t.Context(), guest.Command{Script: "kill -STOP " + second}))
	inside(t, m, "vm", "true")          // over SSH
	m.killSupervisor(t.Context(), "vm") // instead of waiting for its pings to time out
	if resident() == second {
		t.Error("the stopped guestd still answers")
	}
}
