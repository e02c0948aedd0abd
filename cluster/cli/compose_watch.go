package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	firstPoll, slowestPoll = 10 * time.Millisecond, 200 * time.Millisecond

	stallTime = 30 * time.Minute // without any progress, if no time-out is given
)

// projectWatch waits until services are up. The controller orders their updates; the watch only
// restarts instances that were down, also in dependency order.
type projectWatch struct {
	before   *liveProject
	goals    map[string]*serviceGoal // by name
	runs     map[instanceRun]time.Time
	retrying map[string]time.Time // since when, by instance id
	busy     time.Time            // when a service that does not crash was last starting

	log      io.Writer
	line     *progress
	shown    map[string]string // last status of each service
	advanced time.Time         // when any status last changed
	percents string
	pulsed   time.Time
}

type serviceGoal struct {
	revision uint64
	replaces bool           // its revision needs new instances
	down     []api.Instance // still to be started
	halted   bool           // its update is still to be resumed
}

// instanceRun identifies the time between a start and an exit.
type instanceRun struct {
	id         string
	generation uint64
	restarts   int
}

func runOf(i api.Instance) instanceRun { return instanceRun{i.ID, i.Generation, i.Restarts} }

func newProjectWatch(before *liveProject, log io.Writer) *projectWatch {
	now := time.Now()
	w := &projectWatch{
		before: before, goals: map[string]*serviceGoal{}, runs: map[instanceRun]time.Time{}, retrying: map[string]time.Time{}, busy: now,
		log: log, line: newProgress(log), shown: map[string]string{}, advanced: now, pulsed: now,
	}
	for _, members := range before.instances {
		for _, i := range members {
			switch {
			case i.State != cluster.Active:
			case i.Restarts == 0:
				w.runs[runOf(i)] = time.Time{}
			case i.Changed.Before(now): // by the controller's clock
				w.runs[runOf(i)] = i.Changed
			}
		}
	}
	return w
}

// expect adds a service and the revision that it must reach.
func (w *projectWatch) expect(name string, revision uint64, replaces bool) {
	s, _ := w.before.service(name)
	w.goals[name] = &serviceGoal{revision: revision, replaces: replaces, down: w.before.down(s), halted: halted(s) && s.Revision == revision}
}

func halted(s api.Service) bool { return s.State == api.ServicePaused || s.State == api.ServiceFailed }

// down lists the instances of a service that are stopped, have failed or keep crashing.
func (p *liveProject) down(s api.Service) []api.Instance {
	if s.Ready+s.Ended >= s.Count {
		return nil
	}
	return where(p.instances[s.Name], func(i api.Instance) bool {
		ended := i.State == cluster.Failed || i.State == cluster.Exited && !completed(i)
		return i.Desired == cluster.WantStopped || i.Desired == cluster.WantActive && (ended || crashing(i))
	})
}

// crashing reports whether an instance waits for its automatic restart.
func crashing(i api.Instance) bool { return i.State == cluster.Starting && i.Restarts > 0 }

// retrying reports whether a node repeats a failed start, and no pull is advancing.
func retrying(i api.Instance) bool {
	return i.State == cluster.Starting && strings.HasPrefix(i.Reason, "retrying") && (i.Progress == nil || i.Progress.Percent <= 0)
}

// wait waits until all expected services are up, and returns the project's state.
func (w *projectWatch) wait(ctx context.Context, timeout time.Duration) (*liveProject, error) {
	defer w.line.end()
	began, open := time.Now(), []string{"the controller is not responding"}
	read := func() (*liveProject, error) { return findProject(ctx, w.before.client, w.before.Identity) }
	for pause := firstPoll; ; pause = min(pause+firstPoll, slowestPoll) {
		asked := time.Now()
		now, err := read()
		if err == nil {
			read = func() (*liveProject, error) { return now.current(ctx) }
			open, err = w.poll(ctx, now)
		}
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case err == nil && len(open) == 0:
			return now, nil
		case err != nil && !errors.Is(err, cluster.ErrUnavailable) && !errors.Is(err, cluster.ErrTimeout):
			return nil, err
		case timeout > 0 && time.Since(began) > timeout, timeout == 0 && time.Since(w.advanced) > stallTime:
			return nil, reworded{cluster.ErrTimeout, fmt.Sprintf("timed out (%s); the cluster keeps trying, and the same command waits again", strings.Join(open, "; "))}
		}
		_ = wait.Sleep(ctx, min(max(pause, 2*time.Since(asked)), time.Second))
	}
}

// poll shows the progress, and returns the status of each service that is not up yet.
func (w *projectWatch) poll(ctx context.Context, now *liveProject) (open []string, err error) {
	for name := range w.goals {
		if s, exists := now.service(name); !exists || s.State == api.ServiceDeleting {
			return nil, reworded{cluster.ErrNotFound, fmt.Sprintf("service %s was deleted during the wait", name)}
		}
	}
	var percents []string
	for _, s := range now.services {
		g := w.goals[s.Name]
		if g == nil {
			continue
		}
		status, up := w.status(now, s, time.Now())
		if len(g.down) > 0 || g.halted {
			up = false
			if unmet := w.unmet(now, s); len(unmet) > 0 {
				status = now.waitingFor(unmet)
			} else if err := g.revive(ctx, now, s); err != nil {
				return []string{composeName(s) + ": " + status}, err
			} else {
				status = "starting"
			}
		} else if failure := w.failure(now, s, time.Now()); failure != nil {
			return nil, w.report(ctx, now, *failure)
		}
		w.show(s, status, up)
		if !up {
			open = append(open, composeName(s)+": "+status)
		}
		for _, i := range now.instances[s.Name] {
			if i.Progress != nil && i.Progress.Step == "pull" && i.Progress.Percent >= 0 {
				percents = append(percents, fmt.Sprintf("%s %d%%", composeName(s), i.Progress.Percent))
			}
		}
	}
	w.pulse(len(open), strings.Join(percents, ", "))
	return open, nil
}

// revive starts the instances that were down, and then resumes a halted update. It takes several
// polls if an instance has to stop first.
func (g *serviceGoal) revive(ctx context.Context, now *liveProject, s api.Service) (err error) {
	c, waiting := now.client, []api.Instance(nil)
	for _, was := range g.down {
		at := slices.IndexFunc(now.instances[s.Name], func(i api.Instance) bool { return i.ID == was.ID && i.Generation == was.Generation })
		if at < 0 {
			continue
		}
		switch i := now.instances[s.Name][at]; {
		case i.Desired == cluster.WantDeleted, i.Desired == cluster.WantActive && (i.State == cluster.Active || completed(i)):
		case i.Desired == cluster.WantActive && g.replaces: // the update deletes it
		case i.Desired == cluster.WantActive && crashing(i): // cuts its restart backoff short
			_, err = c.StopInstance(ctx, i.ID)
			waiting = append(waiting, was)
		case i.Desired == cluster.WantStopped && i.State != cluster.Stopped && i.State != cluster.Failed:
			waiting = append(waiting, was)
		case g.replaces && i.Revision != s.Revision: // it must not run its old revision once more
			_, err = c.DeleteInstance(ctx, i.ID)
		default:
			_, err = c.StartInstance(ctx, i.ID)
		}
		if err = unlessGone(err); err != nil {
			return fmt.Errorf("start %s: %w", composeName(s), err)
		}
	}
	if g.down = waiting; len(waiting) == 0 && g.halted {
		_, err = c.ResumeService(ctx, s.ID)
		g.halted = err != nil
	}
	return err
}

// unmet lists the dependencies that a service has to wait for before it is started again.
func (w *projectWatch) unmet(now *liveProject, s api.Service) (unmet []api.Awaited) {
	for _, d := range s.DependsOn {
		other, _ := now.service(d.Service)
		if w.goals[d.Service] != nil && other.Count > 0 && !now.meets(d) {
			unmet = append(unmet, api.Awaited{Service: d.Service, Condition: d.Until()})
		}
	}
	return unmet
}

// meets reports whether a dependency's condition holds.
func (p *liveProject) meets(d cluster.Dependency) bool {
	other, _ := p.service(d.Service)
	started := slices.ContainsFunc(p.instances[other.Name], func(i api.Instance) bool { return i.State == cluster.Active || i.Restarts > 0 })
	return other.State == api.ServiceEnded ||
		other.State == api.ServiceReady && d.Until() != cluster.UntilCompleted ||
		started && d.Until() == cluster.UntilStarted
}
