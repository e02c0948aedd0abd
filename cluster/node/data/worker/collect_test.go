package worker

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster/internal/task"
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

func TestOnlyUncommittedRestoresAreLeftovers(t *testing.T) {
	directory, kept := t.TempDir(), []string{uuid.NewString(), uuid.NewString()}
	area := filepath.Join(directory, "."+restoresArea)
	for _, path := range []string{"../.new-1/files", uuid.NewString() + "/0", kept[0] + "/" + journalFile, kept[1] + "/" + cephFile} {
		require.NoError(t, os.MkdirAll(filepath.Join(area, path), 0o700))
	}
	n := newCaptureNode(t, directory)
	<-n.worker.RemoveLeftovers()
	slices.Sort(kept)
	hidden, _ := filepath.Glob(directory + "/.*")
	if _, left, err := n.worker.list(restoresArea); err != nil || !slices.Equal(left, kept) || len(hidden) != 1 {
		t.Errorf("left the restores %v and the directories %v: %v", left, hidden, err)
	}
}
