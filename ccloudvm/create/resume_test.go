package create

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestResumeBeforeTheCommands: a guest that did not come to its workload's commands is made anew,
// of the workload as it is by then.
func TestResumeBeforeTheCommands(t *testing.T) {
	m := testManager(t)
	file := filepath.Join(t.TempDir(), "vm.yaml")
	write := func(text string) {
		t.Helper()
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	}
	// fail has a creation end for a reason of its own as soon as its guest has so much memory.
	fail := func(mib int, create func(context.Context) error) {
		t.Helper()
		ctx, cancel := context.WithCancelCause(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- create(ctx) }()
		eventually(t, "the guest runs", func() bool {
			run, err := lastRun(m, "vm")
			_, runs := process(m, "vm")
			return runs && err == nil && run.VM != nil && run.VM.MemMiB == mib
		})
		cancel(errors.New("enough"))
		if err := <-ended; err == nil || !strings.Contains(err.Error(), "enough") || !strings.Contains(err.Error(), "ccloudvm create --resume vm") {
			t.Errorf("the creation ended with %v", err)
		}
	}
	write("vm: {mem_mib: 128}\n")
	fail(128, func(ctx context.Context) error {
		_, err := Instance(ctx, m, state.CreateRequest{Workload: file, Accelerator: "tcg", Keep: true}, nil)
		return err
	})
	write("vm: {mem_mib: 192}\n")
	fail(192, func(ctx context.Context) error {
		_, err := Resume(ctx, m, "vm", state.CreateRequest{}, nil)
		return err
	})
	c := reopen(t, m, "vm")
	c.record.Complete = true
	require.NoError(t, c.draft.Save())
	c.draft.Close()
	if _, err := Resume(t.Context(), m, "vm", state.CreateRequest{}, nil); !errors.Is(err, ccloudvm.ErrState) || !strings.Contains(err.Error(), "nothing to resume") {
		t.Errorf("resume of an instance that is complete: %v", err)
	}
}
