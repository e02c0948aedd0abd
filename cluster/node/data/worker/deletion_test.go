package worker

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph"
	"github.com/ciaocloud/ciao/cluster/node/storage/trash"
	"github.com/ciaocloud/ciao/internal/require"
)

// withTrash gives the node a trash with a deleted volume, whose file "rows" has some content, and
// returns the id of the deletion.
func (n *captureNode) withTrash(content []byte) string {
	config, id, deletion := &n.worker.config, uuid.NewString(), uuid.NewString()
	var err error
	config.Trash, err = trash.Open(config.Volumes, nil)
	require.NoError(n.t, errors.Join(err, os.MkdirAll(filepath.Join(n.directory, id, "files"), 0o700)))
	require.NoError(n.t, os.WriteFile(filepath.Join(n.directory, id, "files/rows"), content, 0o600))
	_, err = config.Trash.DiscardVolume(n.t.Context(), id, deletion, trash.Retention{Period: time.Hour})
	require.NoError(n.t, err)
	return deletion
}

// A full disk can interrupt a commit, and then make the trash evict the deletion.
func TestInterruptedUndeleteOutlivesTheTrash(t *testing.T) {
	n := newCaptureNode(t, t.TempDir())
	deletion := n.withTrash([]byte("precious"))
	request := task.Restore{ID: uuid.NewString(), Instance: uuid.NewString(), Source: cluster.RestoreSource{Deletion: deletion}}
	request.Parts = []cluster.Part{{Role: cluster.PartImageVolume, Target: "/db", Content: cluster.ContentFiles}}
	obstacle := filepath.Join(n.directory, "."+waitingArea)
	require.NoError(t, os.WriteFile(obstacle, nil, 0o600))
	if _, err := n.job("t").restore(t.Context(), request); !task.IsInterrupted(err) {
		t.Fatalf("got %v", err)
	}
	require.NoError(t, errors.Join(n.worker.config.Trash.Purge(deletion), os.Remove(obstacle)))
	_, err := n.job("t").restore(t.Context(), request)
	require.NoError(t, err)
	waiting, err := n.worker.Waiting(request.Instance)
	if err != nil || len(waiting) != 1 {
		t.Fatalf("the restore has succeeded with %v, %v", waiting, err)
	}
	if rows, err := os.ReadFile(waiting[0].Place.Directory + "/rows"); string(rows) != "precious" {
		t.Errorf("got %q, %v", rows, err)
	}
}

// A controller that has missed the result of a restore may begin another from the same deletion.
func TestReplacedDataDoesNotEnterTheTrash(t *testing.T) {
	n := newCaptureNode(t, t.TempDir())
	request := task.Restore{Source: cluster.RestoreSource{Deletion: n.withTrash([]byte("precious"))}, Parts: n.what.Volumes[:1]}
	for k, want := range []error{nil, nil, cluster.ErrNotFound} {
		request.ID, request.KeepDeletion = uuid.NewString(), k == 0
		_, err := n.job("t").restore(t.Context(), request)
		if rows, _ := os.ReadFile(n.places[0] + "/rows"); !errors.Is(err, want) || string(rows) != "precious" {
			t.Fatalf("got %v, want %v; the volume has %q", err, want, rows)
		}
	}
}

func TestLocalRestoreNeedsNoCeph(t *testing.T) {
	t.Setenv("PATH", t.TempDir()) // so every command for Ceph fails
	n := newCaptureNode(t, t.TempDir())
	n.worker.config.Ceph = new(ceph.Driver)
	request := task.Restore{ID: uuid.NewString(), Source: cluster.RestoreSource{Deletion: n.withTrash(nil)}, Parts: slices.Clone(n.what.Volumes[:1])}
	_, err := n.job("t").restore(t.Context(), request)
	if _, left, _ := n.worker.list(restoresArea); err != nil || len(left) > 0 {
		t.Errorf("got %v, and the leftovers %v", err, left)
	}
	request.ID, request.Source, request.Parts[0].Storage = uuid.NewString(), cluster.RestoreSource{Snapshot: uuid.NewString()}, cluster.StorageCeph
	_, err = n.job("t").restore(t.Context(), request)
	if _, left, _ := n.worker.list(restoresArea); err == nil || len(left) != 1 {
		t.Errorf("a restore that may have images in Ceph: %v, and the leftovers %v", err, left)
	}
}
