package launcher

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// run has an active instance end after a time, and started again when its pause is over.
func run(m *machine, lasted time.Duration, interrupted bool) (paused time.Duration) {
	status := exited1
	status.Interrupted, status.Reason = interrupted, "exited with code 3"
	status.Finished = status.Started.Add(lasted)
	changed(m)
	paused = found(status)(m).wait
	if paused > 0 {
		m.passed()
	}
	for m.state() != cluster.Active {
		ok(m)
	}
	return paused
}

func TestPausesBetweenRuns(t *testing.T) {
	m := known(cluster.WantActive, cluster.Active).withPolicy(cluster.RestartAlways).foundAs(running1)
	m.next()
	var pauses []time.Duration
	for range 9 {
		pauses = append(pauses, run(&m, 59*time.Second, false)/time.Second)
	}
	pauses = append(pauses, run(&m, time.Minute, false), run(&m, 0, false)/time.Second)
	if diff := cmp.Diff([]time.Duration{0, 1, 2, 4, 8, 16, 32, 60, 60, 0, 1}, pauses); diff != "" {
		t.Errorf("seconds (-want +got): %s", diff)
	}
	for range 9 {
		if paused := run(&m, 0, true); paused > maxBackoff {
			t.Errorf("an interrupted instance waits for %s", paused)
		}
	}
	if m.restarts.count != 20 {
		t.Errorf("it was started again 20 times, and %d are counted", m.restarts.count)
	}
	m.command(cluster.WantStopped, 1)
	if m.restarts.count != 20 {
		t.Errorf("after a stop, %d restarts are counted", m.restarts.count)
	}
	m.command(cluster.WantActive, 2)
	if m.restarts.count != 0 {
		t.Errorf("after a start, %d restarts are counted", m.restarts.count)
	}
}

func TestReasonOfAPause(t *testing.T) {
	for row, want := range map[int]string{
		0: "exited with code 3; starts again now", 4: "exited with code 3; starts again in 8s", 9: "exited with code 3; starts again in 1m",
	} {
		m := known(cluster.WantActive, cluster.Active).withPolicy(cluster.RestartOnFailure).afterEnds(row)
		status := exited1
		status.Reason = "exited with code 3"
		m.observe(status)
		m.next()
		if got := m.reason(); got != want {
			t.Errorf("after %d ends: %q, want %q", row, got, want)
		}
	}
}

// A launcher that is killed during a pause has a successor that goes on with it.
func TestPauseOutlivesTheLauncher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := known(cluster.WantActive, cluster.Active).withPolicy(cluster.RestartAlways).afterEnds(4)
		m.observe(done1)
		if a := m.next(); a.wait != 8*time.Second {
			t.Fatalf("the first launcher: %+v", a)
		}
		kept := record{Generation: 1, Want: cluster.WantActive, Spec: &cluster.WorkloadSpec{OnExit: cluster.RestartAlways}}
		kept.keepRestarts(&m.restarts)
		for _, step := range []struct{ later, wait time.Duration }{{3 * time.Second, 5 * time.Second}, {time.Hour, 0}} {
			time.Sleep(step.later)
			kept.keepRestarts(&m.restarts) // changes nothing
			next := restored(kept, "")
			next.observe(driver.Status{Condition: driver.Ended, Generation: 1, ExitCode: new(int)})
			if a := next.next(); a.wait != step.wait || (a.run == connect) != (step.wait == 0) || next.restarts.count != 1 || next.restarts.inARow != 5 {
				t.Errorf("after %s: %+v, %+v", step.later, a, next.restarts)
			}
		}
	})
}

// Whatever a launcher finds after it may have started a program that runs once, it starts nothing.
func TestProgramThatRunsOnceIsNotStartedAgain(t *testing.T) {
	for name, test := range map[string]struct {
		found driver.Status
		ran   string // the boot
		want  cluster.State
	}{
		"still runs":        {running1, "now", cluster.Active},
		"has exited":        {done1, "now", cluster.Exited},
		"engine went down":  {driver.Status{Condition: driver.Ended, Generation: 1, Interrupted: true}, "now", cluster.Failed},
		"machine went down": {done1, "before", cluster.Failed},
		"start was cut off": {driver.Status{Condition: driver.Created, Generation: 1}, "", cluster.Failed},
		"carrier is gone":   {driver.Status{Condition: driver.Absent}, "now", cluster.Failed},
	} {
		m := restored(record{Generation: 1, Want: cluster.WantActive, Launched: true, Boot: test.ran, Spec: &cluster.WorkloadSpec{OnExit: cluster.RunOnce}}, "now")
		m.observe(test.found)
		if a := m.next(); a != (action{}) || m.state() != test.want || m.retry {
			t.Errorf("%s: %+v, %s (%s), want %s", name, a, m.state(), m.reason(), test.want)
		}
		if m.command(cluster.WantActive, 2); m.launched || m.running == idle {
			t.Errorf("%s: a retry does not begin", name)
		}
	}
}
