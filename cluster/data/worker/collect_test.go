package worker

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster/data/task"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestLeavingRemovesCopiesButSnapshots(t *testing.T) {
	n, id := newCaptureNode(t, t.TempDir()), uuid.NewString()
	before := n.worker.HasSnapshots()
	_, err := n.job("t").snapshot(t.Context(), task.Snapshot{ID: id, Capture: n.what})
	if err != nil || before || !n.worker.HasSnapshots() {
		t.Fatalf("got %v; it had snapshots before: %t", err, before)
	}
	_, err = n.job("t").snapshot(t.Context(), task.Snapshot{ID: uuid.NewString()}) // like one in Ceph, it has no data here
	require.NoError(t, err)
	staged, err := n.job("t").stageBackup(t.Context(), uuid.NewString(), n.what)
	require.NoError(t, err)
	_, _, err = n.job("t").capture(t.Context(), n.what, destination{directory: staged.directory})
	require.NoError(t, errors.Join(err, RemoveCopies(n.directory)))
	if areas, _ := filepath.Glob(n.directory + "/.*"); len(areas) != 1 || !slices.Equal(Snapshots(n.directory), []string{id}) {
		t.Errorf("the node has %v, and the snapshots %v", areas, Snapshots(n.directory))
	}
}
