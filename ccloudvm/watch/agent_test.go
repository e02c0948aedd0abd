package watch

import (
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestAgent runs testdata/agent.py, which checks what events the agent raises, that it changes no
// file, and that it drops the echo of the guest's own changes.
func TestAgent(t *testing.T) {
	require.Root(t) // to clone a mount
	require.Command(t, "python3")
	cmd := vmtest.Python(t.Context(), "testdata/agent.py", t.TempDir(), t.TempDir())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
