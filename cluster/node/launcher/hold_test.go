package launcher_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/simulate"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// lender is a worker that lends each task's host to the test, until the task is cancelled.
type lender chan driver.Host

func (l lender) Run(ctx context.Context, host driver.Host, _ task.Request, _ task.Report) (task.Result, error) {
	l <- host
	<-ctx.Done()
	return task.Result{}, ctx.Err()
}

// recording is a driver that passes on the commands that it executes, except for health checks.
type recording struct {
	*simulate.Driver
	engine   *simulate.Engine
	commands chan string
	checking atomic.Pointer[func()] // called in the next check, which then fails
}

func (d *recording) Exec(_ context.Context, id string, e driver.Execution) (int, error) {
	if e.Command[0] != "check" {
		d.commands <- strings.Join(e.Command, " ")
	} else if during := d.checking.Swap(nil); during != nil {
		(*during)()
		return 1, nil
	}
	return 0, nil
}

// holding is a node with a volume, on which tests hold instances.
type holding struct {
	*node
	engine   *recording
	exchange *exchange
	hosts    lender
	volume   payload.Volume
}

func newHolding(t *testing.T, timeScale float64) *holding {
	volumes, err := local.Open(t.TempDir())
	require.NoError(t, err)
	t.Cleanup(func() { volumes.Close() })
	engine := simulate.NewEngine(simulate.Config{})
	h := &holding{
		node:     newWorld(t).node(),
		engine:   &recording{Driver: simulate.New(engine), engine: engine, commands: make(chan string, 1)},
		exchange: &exchange{users: map[string]chan stream.Conn{}},
		hosts:    make(lender),
		volume:   payload.Volume{ID: uuid.NewString(), Name: "data", Content: cluster.ContentFiles, Target: "/data", SizeMiB: 1, Shared: true},
	}
	h.drivers = []driver.Driver{h.engine}
	h.config = func(c *launcher.Config) {
		c.Streams, c.Worker, c.Storage, c.TimeScale, c.MaxParallelStarts = h.exchange, h.hosts, volumes, timeScale, 1
		roomy(c)
	}
	h.run()
	return h
}

func (h *holding) start(volumes ...payload.Volume) payload.Start {
	s := newStart(1)
	s.Volumes = volumes
	s.Spec.Health = &cluster.Health{Command: []string{"check"}, Interval: cluster.MinHealthInterval, Retries: 1}
	h.send(ssntp.Start, h.id.String(), s)
	return s
}

// task begins a task, and returns its host and its result.
func (h *holding) task() (driver.Host, chan error) {
	id, ended := uuid.NewString(), make(chan error, 1)
	h.send(ssntp.OpenStream, h.id.String(), payload.OpenStream{Stream: id, Secret: "secret", Controller: "controller:8889", Task: true})
	go func() {
		_, err := task.Call(h.Context(), <-h.exchange.user(id), task.Request{}, nil)
		ended <- err
	}()
	return <-h.hosts, ended
}

func (h *holding) waits(id string) {
	h.eventually("it waits for the hold", func() bool { return strings.Contains(strings.Join(h.steps[id], " "), "snapshot") })
}

func TestHoldDelaysOnlyWhatItHolds(t *testing.T) {
	h := newHolding(t, 100)
	first := h.start(h.volume)
	h.becomes(first.Instance, cluster.Active)
	host, _ := h.task()
	if _, _, err := host.Hold(t.Context(), uuid.NewString(), nil); !errors.Is(err, cluster.ErrNotFound) {
		t.Errorf("an unknown instance: %v", err)
	}
	held, release, err := host.Hold(t.Context(), "", []string{h.volume.ID})
	if err != nil || len(held) != 1 || held[0].ID != first.Instance || held[0].Name != first.Name || !held[0].Running {
		t.Fatalf("held %+v: %v", held, err)
	}
	over, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := host.Hold(over, first.Instance, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("a second hold: %v", err)
	}

	sharer := h.start(h.volume)
	h.send(ssntp.Stop, h.id.String(), payload.Stop{Instance: first.Instance, Generation: 1})
	h.waits(sharer.Instance)
	h.waits(first.Instance)
	h.becomes(h.start().Instance, cluster.Active) // the only slot is free
	if a, b := h.state(first.Instance).State, h.state(sharer.Instance).State; a != cluster.Stopping || b != cluster.Starting {
		t.Errorf("during the hold they are %s and %s", a, b)
	}
	release()
	h.becomes(sharer.Instance, cluster.Active)
	h.becomes(first.Instance, cluster.Stopped)
}

func TestDeleteCancelsALongHold(t *testing.T) {
	h := newHolding(t, 0.2)
	s := h.start()
	h.becomes(s.Instance, cluster.Active)
	host, ended := h.task()
	_, release, err := host.Hold(t.Context(), s.Instance, nil)
	require.NoError(t, err)
	h.send(ssntp.Delete, h.id.String(), payload.Delete{Instance: s.Instance, Generation: 1})
	if err := <-ended; !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), s.Name) || h.engine.engine.Len() != 1 {
		t.Errorf("the task ended with %v", err)
	}
	release()
	h.becomes(s.Instance, cluster.Gone)
}

func TestChecksDoNotCountInAPause(t *testing.T) {
	h := newHolding(t, 1)
	s := h.start()
	h.eventually("it passes", func() bool { return h.states[s.Instance].Check.Status == cluster.HealthPassing })
	host, _ := h.task()
	held, release, err := host.Hold(t.Context(), s.Instance, nil)
	require.NoError(t, err)
	h.engine.checking.Store(new(func() {
		if err := held[0].Guard.Pause(t.Context()); err != nil {
			t.Error(err)
		}
	}))
	h.eventually("the pause is reported", func() bool { return h.states[s.Instance].Paused && h.engine.checking.Load() == nil })
	checked := make(chan struct{})
	h.engine.checking.Store(new(func() { close(checked); <-t.Context().Done() }))
	release()
	<-checked
	h.eventually("its end is reported", func() bool { return !h.states[s.Instance].Paused })
	if got := h.state(s.Instance).Check.Status; got != cluster.HealthPassing {
		t.Errorf("the check that failed in the pause made it %s", got)
	}
}

func TestNextLauncherEndsAPause(t *testing.T) {
	h := newHolding(t, 1)
	s := h.start()
	h.becomes(s.Instance, cluster.Active)
	host, _ := h.task()
	held, _, err := host.Hold(t.Context(), s.Instance, nil)
	require.NoError(t, err)
	require.NoError(t, errors.Join(held[0].Guard.Defer([]string{"unlock", "tables"}), held[0].Guard.Pause(t.Context())))
	h.stop() // without a release, as after a kill
	if !h.engine.engine.Paused(s.Instance) {
		t.Fatal("it is not paused")
	}
	h.run()
	if command := <-h.engine.commands; command != "unlock tables" || h.engine.engine.Paused(s.Instance) {
		t.Errorf("the next launcher ran %q, and must have resumed it before", command)
	}
	host, _ = h.task()
	_, release, err := host.Hold(t.Context(), s.Instance, nil) // it waits for the rest
	require.NoError(t, err)
	defer release()
	for _, name := range []string{"paused", "deferred.json"} {
		if _, err := os.Stat(filepath.Join(launcher.InstancesDirectory(filepath.Join(h.dir, "launcher")), s.Instance, name)); err == nil {
			t.Errorf("%s is left", name)
		}
	}
}
