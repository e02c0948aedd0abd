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
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage/trash"
)

// returnedNode is a node that was lost on tuesday, and the request to set its volumes aside.
func returnedNode(t *testing.T) (*restoreNode, *task.SetAside) {
	n := newRestoreNode(t)
	kept, err := trash.Open(n.worker.config.Volumes, nil)
	n.ok(err)
	n.worker.config.Trash = kept
	request := &task.SetAside{Restore: n.request.ID, Keep: time.Hour, Deletions: map[string]string{}}
	for _, id := range append(slices.Clone(n.volumes), uuid.NewString()) { // it never had the last one
		request.Deletions[id] = uuid.NewString()
	}
	return n, request
}

func TestSupersededCopyOutlivesItsRestore(t *testing.T) {
	n, request := returnedNode(t)
	for range 2 { // a new leader repeats both tasks
		result, err := n.run(task.Request{SetAside: request})
		n.ok(err)
		n.ok(n.restore())
		n.expect("monday", "monday")
		if len(result.Kept) != len(n.volumes) {
			t.Fatalf("the node has kept %q, want %q", result.Kept, n.volumes)
		}
		for _, id := range n.volumes {
			directory, _, err := n.worker.config.Trash.Part(request.Deletions[id], trash.VolumePart)
			n.ok(err)
			if day, _ := os.ReadFile(filepath.Join(directory, "files/day")); string(day) != "tuesday" {
				t.Errorf("the trash has %q", day)
			}
		}
	}
}

func TestNothingIsSetAsideUnderASupersededInstance(t *testing.T) {
	n, request := returnedNode(t)
	request.Instances = []string{n.request.Instance}
	if result, err := n.run(task.Request{SetAside: request}); err != nil || result.Refusal == "" {
		t.Errorf("got %+v, %v", result, err)
	}
	n.expect("tuesday", "tuesday")
}

func TestRestoreIsRepeatedIfItsDataWasGivenUp(t *testing.T) {
	n, request := returnedNode(t)
	n.ok(n.restore())
	if result, err := n.run(task.Request{SetAside: request}); err != nil || len(result.Kept) > 0 {
		t.Fatalf("restored data is set aside: %+v, %v", result, err)
	}
	n.ok(n.worker.config.Volumes.Delete(t.Context(), n.volumes[0]))
	_, err := n.run(task.Request{SetAside: request})
	n.ok(err)
	n.ok(n.restore())
	n.expect("monday", "monday")
}

func TestNothingIsSetAsideUnderARunningInstance(t *testing.T) {
	n, request := returnedNode(t)
	n.status = driver.Running
	if _, err := n.run(task.Request{SetAside: request}); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("got %v, want a conflict", err)
	}
	n.expect("tuesday", "tuesday")
}
