package project

import (
	"context"
	"errors"
	"fmt"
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

// watch waits until services are up. The controller orders their updates; the watch only
// restarts instances that were down, also in dependency order.
type watch struct {
	before   *Project
	goals    map[string]*serviceGoal // by name
	required []cluster.Dependency    // beside those of the goals
	retrying map[string]time.Time    // since when, by instance id
	busy     time.Time               // when a service that does not crash was last starting
	// until, if set, reports whether the wait is over. By default it ends when all services are up.
	until func(now *Project) bool

	shown    map[string]status // last status of each service
	advanced time.Time         // when any status last changed
	pulls    []Pull
}

type serviceGoal struct {
	revision uint64
	checked  uint64         // the latest revision that is known not to supersede it
	effect   cluster.Effect // of the update to that revision
	down     []api.Instance // still to be started
	halted   bool           // its update is still to be resumed
}

// newWatch returns a watch that expects nothing yet. before is the state before any change.
func newWatch(before *Project) *watch {
	now := time.Now()
	return &watch{
		before:   before,
		goals:    map[string]*serviceGoal{},
		retrying: map[string]time.Time{},
		busy:     now,
		shown:    map[string]status{},
		advanced: now,
	}
}

// expect adds a service and the revision that it must reach.
func (w *watch) expect(name string, revision uint64, effect cluster.Effect) {
	s, _ := w.before.Service(name)
	w.goals[name] = &serviceGoal{revision: revision, effect: effect, down: w.before.idle(s), halted: halted(s) && s.Revision == revision}
}

// takesDown reports whether an update with this effect restarts or replaces the instances.
func takesDown(effect cluster.Effect) bool {
	return effect == cluster.EffectRestart || effect == cluster.EffectReplace
}

func halted(s api.Service) bool { return s.State == api.ServicePaused || s.State == api.ServiceFailed }

// idle lists the instances of a service that are stopped, have failed or keep crashing.
func (p *Project) idle(s api.Service) []api.Instance {
	if s.Ready+s.Ended >= s.Count {
		return nil
	}
	return where(p.Instances[s.Name], func(i api.Instance) bool {
		ended := i.State == cluster.Failed || i.State == cluster.Exited && !completed(i)
		return i.Desired == cluster.WantStopped || i.Desired == cluster.WantActive && (ended || crashing(i))
	})
}

// crashing reports whether an instance waits for its automatic restart.
func crashing(i api.Instance) bool { return i.State == cluster.Starting && i.Restarts > i.Forgiven }

// retrying reports whether a node repeats a failed start, and no pull is advancing.
func retrying(i api.Instance) bool {
	return i.State == cluster.Starting && i.Why() != "" && (i.Progress == nil || i.Progress.Percent <= 0)
}

// wait waits until all expected services are up, and returns the project's state.
func (w *watch) wait(ctx context.Context, timeout time.Duration) (*Project, error) {
	defer w.before.Observer.Send(Settled{})
	began, open := time.Now(), []string{"the controller is not responding"}
	read := func() (*Project, error) { return w.before.Reread(ctx) }
	for pause := firstPoll; ; pause = min(pause+firstPoll, slowestPoll) {
		asked := time.Now()
		now, err := read()
		if err == nil {
			read = func() (*Project, error) { return now.Refresh(ctx) }
			if w.until != nil && w.until(now) {
				return now, nil
			}
			open, err = w.poll(ctx, now)
		}
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case err == nil && len(open) == 0 && w.until != nil:
			timeout, w.advanced = 0, time.Now() // the services may run for any time
		case err == nil && len(open) == 0:
			return now, nil
		case err != nil && !errors.Is(err, cluster.ErrUnavailable) && !errors.Is(err, cluster.ErrTimeout):
			return nil, err
		case timeout > 0 && time.Since(began) > timeout, timeout == 0 && time.Since(w.advanced) > stallTime:
			return nil, failed(cluster.ErrTimeout, "timed out (%s); the cluster keeps trying, and the same command waits again", strings.Join(open, "; "))
		}
		_ = wait.Sleep(ctx, min(max(pause, 2*time.Since(asked)), time.Second))
	}
}

// poll shows the progress, and returns the status of each service that is not up yet.
func (w *watch) poll(ctx context.Context, now *Project) (open []string, err error) {
	for name := range w.goals {
		if s, exists := now.Service(name); !exists || s.State == api.ServiceDeleting {
			return nil, failed(cluster.ErrNotFound, "service %s was deleted during the wait", name)
		}
	}
	var pulls []Pull
	for _, s := range now.Services {
		g := w.goals[s.Name]
		if g == nil {
			continue
		}
		if s.Revision != g.checked {
			if err := now.Client.CheckSuperseded(ctx, s, g.revision); err != nil {
				return []string{composeName(s) + ": " + err.Error()}, err
			}
			g.checked = s.Revision
		}
		current, up := w.status(now, s, time.Now())
		if len(g.down) > 0 || g.halted {
			up = false
			if unmet := w.unmet(now, s); len(unmet) > 0 {
				current = status{text: now.WaitingFor(unmet)}
			} else if err := g.revive(ctx, now, s); err != nil {
				return []string{composeName(s) + ": " + current.text}, err
			} else {
				current = starting
			}
		} else if failure := w.failure(now, s, time.Now()); failure != nil {
			return nil, w.report(ctx, now, *failure)
		}
		w.show(s, current, up)
		if !up {
			open = append(open, composeName(s)+": "+current.text)
		}
		for _, i := range now.Instances[s.Name] {
			if i.Progress != nil && i.Progress.Step == "pull" && i.Progress.Percent >= 0 {
				pulls = append(pulls, Pull{composeName(s), i.Progress.Percent})
			}
		}
	}
	w.pulse(len(open), pulls)
	return open, nil
}

// revive starts the instances that were down, and then resumes a halted update. It takes several
// polls if an instance has to stop first.
func (g *serviceGoal) revive(ctx context.Context, now *Project, s api.Service) (err error) {
	c, waiting := now.Client, []api.Instance(nil)
	for _, was := range g.down {
		at := slices.IndexFunc(now.Instances[s.Name], func(i api.Instance) bool { return i.ID == was.ID && i.Generation == was.Generation })
		if at < 0 {
			continue
		}
		switch i := now.Instances[s.Name][at]; {
		case i.Desired == cluster.WantDeleted, i.Desired == cluster.WantActive && (i.State == cluster.Active || completed(i)):
		case i.State == cluster.Stopped && i.Cause == cluster.CauseLocalData: // its user must choose between a restore and an empty start
			// The reason is from the time of the loss, and the advice is current.
			if c := i.Attention; c != nil && !strings.Contains(i.Reason, "`"+c.Next.Command+"`") {
				i.Reason = fmt.Sprintf("its data was lost with its node. %s (`%s`); `ciao start instance %s` starts it empty", c.Next.Advice, c.Next.Command, i.Name)
			}
			return fmt.Errorf("start %s: %w", composeName(s), conflict("instance %s is stopped: %s", i.Name, i.Reason))
		case i.Desired == cluster.WantActive && takesDown(g.effect):
		case i.Desired == cluster.WantActive && crashing(i): // cuts its restart backoff short
			_, err = c.StopInstance(ctx, i.ID)
			waiting = append(waiting, was)
		case i.Desired == cluster.WantStopped && i.State == cluster.Missing: // it starts only if it can fail over
			if _, err = c.StartInstance(ctx, i.ID); errors.Is(err, cluster.ErrConflict) {
				waiting, err = append(waiting, was), nil
			}
		case i.Desired == cluster.WantStopped && i.State != cluster.Stopped && i.State != cluster.Failed:
			waiting = append(waiting, was)
		case g.effect == cluster.EffectReplace && i.Revision != s.Revision && !i.OnlyCopy: // it must not run its old revision once more
			_, err = c.DeleteInstance(ctx, i.ID)
		default:
			_, err = c.StartInstance(ctx, i.ID)
		}
		if err = now.unlessDeleted(ctx, was.ID, err); err != nil {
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
func (w *watch) unmet(now *Project, s api.Service) (unmet []api.Awaited) {
	for _, d := range s.DependsOn {
		other, _ := now.Service(d.Service)
		if w.goals[d.Service] != nil && other.Count > 0 && !now.meets(d) {
			unmet = append(unmet, api.Awaited{Service: d.Service, Condition: d.Until()})
		}
	}
	return unmet
}

// meets reports whether a dependency's condition holds.
func (p *Project) meets(d cluster.Dependency) bool {
	other, _ := p.Service(d.Service)
	started := slices.ContainsFunc(p.Instances[other.Name], func(i api.Instance) bool { return i.State == cluster.Active || i.Restarts > 0 })
	return other.State == api.ServiceEnded ||
		other.State == api.ServiceReady && d.Until() != cluster.UntilCompleted ||
		started && d.Until() == cluster.UntilStarted
}
