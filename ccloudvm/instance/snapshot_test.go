package instance

import (
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

// QEMU numbers snapshots from 1, so the names "1" and "2" here are the IDs of other snapshots.
func TestSnapshotsAreFoundByName(t *testing.T) {
	t.Parallel()
	m, ctx := stoppedInstance(t), t.Context()
	names := []string{"one", "1", "2"}
	for i, name := range names {
		_, err := m.Edit(ctx, "web", Overrides{DiskGiB: 10 + i, MemMiB: 200 + i}, Removal{})
		require.NoError(t, err)
		_, err = m.TakeSnapshot(ctx, "web", name)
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
