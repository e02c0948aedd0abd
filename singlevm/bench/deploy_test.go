package bench

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	engine "github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

// service is the work that every orchestrator is given. Its containers restart without delay.
type service struct {
	name      string
	version   int
	count     int
	cpus      float64
	memoryMiB int64
	// order makes it a web server with a health check, which is updated in this order, one
	// container at a time and without pauses.
	order cluster.DrainOrder
}

// The check runs every second, which is the shortest interval that ciao and Nomad allow.
const (
	webPort       = 8080
	check         = "wget -q -O /dev/null http://127.0.0.1:8080/"
	checkInterval = time.Second
)

// markVariable is the environment variable that identifies the containers of a version.
const markVariable = "BENCH_SERVICE"

func (s service) mark() string  { return fmt.Sprintf("%s-%d", s.name, s.version) }
func (s service) env() string   { return markVariable + "=" + s.mark() }
func (s service) checked() bool { return s.order != "" }

// command prints a line first, so the engine's log records when the program began.
func (s service) command() []string {
	if s.checked() {
		return []string{"sh", "-c", `echo up; echo ok >/tmp/index.html; trap 'exit 0' TERM; httpd -f -p 8080 -h /tmp & wait`}
	}
	return []string{"sh", "-c", "echo up; exec sleep 3600"}
}

// orchestrator runs services on the machine's engine. All are driven through their APIs.
type orchestrator interface {
	// deploy creates or updates a service. It need not wait.
	deploy(service)
	// settled reports whether the orchestrator considers a checked service deployed and healthy.
	settled(service) (done bool, saw any)
	remove(service)
}

// stopwatch times an orchestrator by the engine's events and logs, so that "done" does not depend
// on what the orchestrator reports, or on how often it is asked.
type stopwatch struct {
	bare
	subject orchestrator
	running map[string][]string // container ids, by the service's name
}

func newStopwatch(e bare, subject orchestrator) stopwatch {
	return stopwatch{e, subject, map[string][]string{}}
}

// deploy returns the seconds until the program runs in all containers of the service, and those of
// its former version have exited.
func (w stopwatch) deploy(s service) float64 {
	took := w.time(s, func() { w.subject.deploy(s) })
	if s.checked() {
		poll(w.B, func() (bool, any) { return w.subject.settled(s) })
	}
	return took
}

// crash kills the program of a service with one container, and returns the seconds until it runs
// again.
func (w stopwatch) crash(s service) float64 {
	found, err := w.engine.ContainerInspect(w.Context(), w.running[s.name][0])
	require.NoError(w, err)
	if !found.State.Running {
		w.Fatalf("the container of %s is not running", s.name)
	}
	return w.time(s, func() { require.NoError(w, syscall.Kill(found.State.Pid, syscall.SIGKILL)) })
}

// remove removes a service, and waits until its containers have exited.
func (w stopwatch) remove(s service) {
	s.count = 0
	w.time(s, func() { w.subject.remove(s) })
}

// time returns the seconds from an action until s.count new containers have replaced those that
// ran.
func (w stopwatch) time(s service, action func()) float64 {
	ctx, cancel := context.WithTimeout(w.Context(), commandLimit)
	defer cancel()
	stream, failed := w.engine.Events(ctx, events.ListOptions{
		Since:   time.Now().Format(time.RFC3339Nano),
		Filters: filters.NewArgs(filters.Arg("type", "container"), filters.Arg("event", "start"), filters.Arg("event", "die")),
	})
	old, started := w.running[s.name], []string{}
	begun := time.Now()
	action()
	done := begun
	for len(started) < s.count || len(old) > 0 {
		select {
		case err := <-failed:
			w.Fatalf("%s: %d of %d containers have started, and %d old ones still run: %v", s.mark(), len(started), s.count, len(old), err)
		case event := <-stream:
			id := event.Actor.ID
			switch at := slices.Index(old, id); {
			case event.Action == events.ActionStart:
				if w.belongs(id, s) {
					started = append(started, id)
				}
			case at >= 0:
				old, done = slices.Delete(old, at, at+1), time.Unix(0, event.TimeNano)
			case slices.Contains(started, id):
				w.Fatalf("a new container of %s has exited: %v", s.mark(), event.Actor.Attributes)
			}
		}
	}
	for _, id := range slices.Backward(started) {
		if at := w.firstOutput(id, begun); at.After(done) {
			done = at
		}
	}
	w.running[s.name] = started
	return done.Sub(begun).Seconds()
}

func (w stopwatch) belongs(id string, s service) bool {
	found, err := w.engine.ContainerInspect(w.Context(), id)
	require.NoError(w, err)
	return slices.Contains(found.Config.Env, s.env())
}

// firstOutput returns the engine's timestamp of a container's first line after a time.
func (w stopwatch) firstOutput(id string, after time.Time) time.Time {
	var output bytes.Buffer
	poll(w.B, func() (bool, any) {
		logs, err := w.engine.ContainerLogs(w.Context(), id, engine.LogsOptions{ShowStdout: true, Timestamps: true, Since: after.Format(time.RFC3339Nano)})
		require.NoError(w, err)
		defer logs.Close()
		_, err = stdcopy.StdCopy(&output, io.Discard, logs)
		require.NoError(w, err)
		return output.Len() > 0, "no output of container " + id
	})
	stamp, _, _ := strings.Cut(output.String(), " ")
	at, err := time.Parse(time.RFC3339Nano, stamp)
	require.NoError(w, err)
	return at
}

// poll waits until a condition holds.
func poll(b *testing.B, look func() (done bool, saw any)) {
	b.Helper()
	for deadline := time.Now().Add(commandLimit); ; time.Sleep(20 * time.Millisecond) {
		done, saw := look()
		if done {
			return
		}
		if time.Now().After(deadline) {
			b.Fatalf("timed out; last seen: %+v", saw)
		}
	}
}
