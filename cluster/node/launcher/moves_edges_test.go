package launcher_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// isRefused expects a conflict before anything stops, and plans the next attempt.
func (j *journey) isRefused(reason string, cause cluster.Cause) {
	j.Helper()
	j.steps(task.MoveExpect)
	_, err := j.step(task.MoveBegin) // the refusal may overtake its answer
	if err == nil {
		_, err = j.step(task.MoveCopy)
	}
	if _, late := j.step(task.MoveCopy); fmt.Sprint(late) != fmt.Sprint(err) {
		j.Errorf("a step after the refusal gets %v, want %v", late, err)
	}
	if !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), reason) || cluster.CauseOf(err) != cause {
		j.Fatalf("got %v (%s), want a conflict with %q (%s)", err, cluster.CauseOf(err), reason, cause)
	}
	j.isOn(j.from, j.to, "early")
	j.plan()
}

func TestMoveRefusesAnotherImage(t *testing.T) {
	j := newJourney(t, cluster.KindContainer)
	j.to.engine.image.Store("newer")
	j.isRefused("another version of image", cluster.CauseNoNode)
	j.attempt.MoveSet.Instances[0].Start.Spec.Pull = cluster.PullAlways
	j.seal()
}

func TestMoveRefusesDataWithoutAVolumeInTheImage(t *testing.T) {
	j := newJourney(t, cluster.KindContainer)
	j.to.engine.plain.Store(true)
	j.isRefused("no longer declares", "")
	require.NoError(t, os.Remove(j.files(j.from)[1]))
	j.seal() // an empty directory is no obstacle
}

func TestStopResumesAnArrivedGuestFirst(t *testing.T) {
	j := newJourney(t, cluster.KindVM)
	id := j.start.Instance
	j.steps(moveSteps[:5]...)
	var shutDown atomic.Bool
	j.to.engine.stopping.Store(new(func(context.Context) { shutDown.Store(true) }))
	j.to.send(ssntp.Stop, j.to.id.String(), payload.Stop{Instance: id, Generation: 2, Grace: cluster.Duration(patience)})
	j.to.eventually("its stop", func() bool { return j.to.states[id].State == cluster.Stopped && j.to.states[id].Generation == 2 })
	if !shutDown.Load() || j.to.engine.runs(id) {
		t.Errorf("shut down: %t; it is %s", shutDown.Load(), j.to.engine.condition(id))
	}
}

func TestDeleteFillsNewVolumesFromMovedData(t *testing.T) {
	for target, file := range map[string]string{"/own": "file", "/": "own/file"} {
		j := newJourney(t, cluster.KindContainer)
		id := j.start.Instance
		j.steps(moveSteps...)
		v := payload.Volume{ID: uuid.NewString(), Name: "new", Content: cluster.ContentFiles, Target: target, SizeMiB: 1}
		j.to.send(ssntp.Delete, j.to.id.String(), payload.Delete{Instance: id, Generation: 2, Volumes: []payload.Volume{v}})
		j.to.eventually("its end", func() bool {
			return j.to.states[id].State == cluster.Gone && slices.Contains(j.to.states[id].Volumes, v.ID)
		})
		if got, err := os.ReadFile(filepath.Join(j.to.volumes, v.ID, "files", file)); string(got) != "early" {
			t.Errorf("a volume at %s has %q: %v", target, got, err)
		}
	}
}

// A restored store that has missed the move collects the only copy.
func TestCollectKeepsMovedDataInTheTrash(t *testing.T) {
	j := newJourney(t, cluster.KindContainer)
	id, streams, configure := j.start.Instance, &exchange{users: map[string]chan stream.Conn{}}, j.to.config
	j.to.config = func(c *launcher.Config) { configure(c); c.Streams = streams }
	j.to.restart()
	j.steps(moveSteps...)
	j.to.send(ssntp.OpenStream, j.to.id.String(), payload.OpenStream{Stream: id, Secret: "secret", Controller: "controller:8889", Task: true})
	result, err := task.Call(t.Context(), <-streams.user(id), task.Request{Collect: &task.Collect{Instances: []string{id}}}, nil)
	if err != nil || len(result.Stock.Instances) > 0 {
		t.Fatalf("the node still has %v: %v", result.Stock.Instances, err)
	}
	j.to.eventually("a report of the kept data", func() bool { return j.to.states[id].Kept != nil })
}
