package instance

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestResumeChecksTheProcessor(t *testing.T) {
	if !arch.Host().PC {
		require.NotApplicable(t, "the test names features of x86")
	}
	m := testManager(t)
	emptyGuest(t, m, "vm")
	r, err := m.Layout.Load("vm")
	require.NoError(t, err)
	require.NoError(t, m.saveMemory(t.Context(), r))
	_, err = m.halt(t.Context(), "vm", qemu.Limits{Quit: state.QuitLimit})
	require.NoError(t, err)
	resume := func(features ...string) error {
		saved, suspended := m.Layout.Suspension("vm")
		if !suspended {
			t.Fatal("the saved memory is gone")
		}
		saved.Features = features
		require.NoError(t, state.WriteJSON(m.Layout.File("vm", state.SuspendedFile), saved))
		eventually(t, "the supervisor exits", func() bool { return m.Layout.SupervisorPID("vm") == 0 })
		_, err := m.launch(t.Context(), "vm")
		return err
	}
	// QEMU does not emulate vmx.
	if err := resume("sse2", "vmx"); err == nil || !strings.Contains(err.Error(), "no longer provides vmx; `ccloudvm quit vm`") {
		t.Errorf("with a lost feature: %v", err)
	}
	if err := resume("sse2", "renamed-since"); err != nil {
		t.Errorf("with more features than before: %v", err)
	}
}
