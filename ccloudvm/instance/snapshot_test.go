package instance

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/gitcopy"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

// QEMU numbers snapshots from 1, so the names "1" and "2" here are the IDs of other snapshots.
func TestSnapshotsAreFoundByName(t *testing.T) {
	t.Parallel()
	m, ctx := stoppedInstance(t), t.Context()
	names := []string{"one", "1", "2"}
	for i, name := range names {
		_, err := m.Edit(ctx, "web", state.Overrides{DiskGiB: 10 + i, MemMiB: 200 + i}, Removal{})
		require.NoError(t, err)
		_, err = m.TakeSnapshot(ctx, "web", name, false)
		require.NoError(t, err)
	}
	for _, i := range []int{1, 2, 0} {
		require.NoError(t, m.RestoreSnapshot(ctx, "web", names[i]))
		if got, err := m.Get(ctx, "web"); err != nil || got.DiskGiB != 10+i || got.MemMiB != 200+i {
			t.Errorf("snapshot %q has %d GiB and %d MiB, %v", names[i], got.DiskGiB, got.MemMiB, err)
		}
		require.NoError(t, m.DeleteSnapshot(ctx, "web", names[i]))
	}
}

func TestRestoreKeepsTheWorkInACopy(t *testing.T) {
	t.Parallel()
	m, ctx := stoppedInstance(t), t.Context()
	r, err := m.Layout.Load("web")
	require.NoError(t, err)
	r.Copy, r.Complete = &gitcopy.Copy{Dir: t.TempDir()}, true
	require.NoError(t, m.Layout.Save(r))
	disk := func(command string) error {
		return exec.Command("qemu-io", "-c", command, m.Layout.File("web", state.DiskFile)).Run()
	}
	_, err = m.TakeSnapshot(ctx, "web", "clean", false)
	require.NoError(t, err)
	require.NoError(t, disk("write -P 7 0 512"))
	for _, snapshot := range []string{"clean", "clean", "before-restore1"} {
		require.NoError(t, m.RestoreSnapshot(ctx, "web", snapshot))
		if hasWork := disk("read -P 7 0 512") == nil; hasWork == (snapshot == "clean") {
			t.Errorf("after restoring %s, the disk has the work: %t", snapshot, hasWork)
		}
	}

	// before-restore1 was restored, so only the two later snapshots block the deletion.
	for _, displaced := range []string{"before-restore2", "before-restore3"} {
		_, fetching := m.Fetch(ctx, "web")
		for _, err := range []error{m.CheckFetched(ctx, "web"), fetching} {
			if !errors.Is(err, ccloudvm.ErrState) || !strings.Contains(err.Error(), "snapshot delete web "+displaced) {
				t.Fatalf("%s does not prevent the deletion: %v", displaced, err)
			}
		}
		require.NoError(t, m.DeleteSnapshot(ctx, "web", displaced))
	}
	r, err = m.Layout.Load("web")
	require.NoError(t, err)
	require.NoError(t, m.checkDisplaced(r))
}
