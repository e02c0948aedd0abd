package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	firstLook, slowestLook = 10 * time.Millisecond, 200 * time.Millisecond

	// An instance without a health check counts as running once it has not exited for settleTime.
	// After a crash it needs recoveryTime.
	settleTime   = 500 * time.Millisecond
	recoveryTime = 5 * time.Second
	// Many programs exit until their database answers. So a crash loop is a failure only when the
	// other services have run for crashPatience.
	crashPatience = 30 * time.Second
	// A node retries a start for minutes while something is unreachable, such as a registry.
	retryPatience = 30 * time.Second
	stallTime     = 30 * time.Minute // without any progress, if no time-out is given
	logPulse      = 10 * time.Second // between two lines of a log about one pull
)

// projectWatch follows services until they are up. The controller orders their updates; the watch
// only starts again what was down, which it does in dependency order, too.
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

// wait returns the project as it is when all expected services are up.
func (w *projectWatch) wait(ctx context.Context, timeout time.Duration) (*liveProject, error) {
	defer w.line.end()
	began, open := time.Now(), []string{"the controller does not answer"}
	read := func() (*liveProject, error) { return findProject(ctx, w.before.client, w.before.Identity) }
	for pause := firstLook; ; pause = min(pause+firstLook, slowestLook) {
		asked := time.Now()
		now, err := read()
		if err == nil {
			read = func() (*liveProject, error) { return now.current(ctx) }
			open, err = w.look(ctx, now)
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

// look shows the progress, and returns the status of each service that is not up yet.
func (w *projectWatch) look(ctx context.Context, now *liveProject) (open []string, err error) {
	for name := range w.goals {
		if s, exists := now.service(name); !exists || s.State == api.ServiceDeleting {
			return nil, reworded{cluster.ErrNotFound, fmt.Sprintf("service %s was deleted meanwhile", name)}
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
// looks if an instance has to stop first.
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
		case i.Desired == cluster.WantActive && crashing(i): // ends its pause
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
		met := other.State == api.ServiceEnded || other.State == api.ServiceReady && d.Until() != cluster.UntilCompleted
		if d.Until() == cluster.UntilStarted && !met {
			met = slices.ContainsFunc(now.instances[other.Name], func(i api.Instance) bool { return i.State == cluster.Active || i.Restarts > 0 })
		}
		if w.goals[d.Service] != nil && other.Count > 0 && !met {
			unmet = append(unmet, api.Awaited{Service: d.Service, Condition: d.Until()})
		}
	}
	return unmet
}

var conditionWords = map[cluster.Condition]string{cluster.UntilStarted: "start", cluster.UntilReady: "be healthy", cluster.UntilCompleted: "complete"}

func (p *liveProject) waitingFor(all []api.Awaited) string {
	return "waiting for " + strings.Join(namesOf(all, func(a api.Awaited) string {
		s, _ := p.service(a.Service)
		return composeName(s) + " to " + conditionWords[a.Condition]
	}), ", and ")
}

// status describes a service in a few words, and reports whether it is up.
func (w *projectWatch) status(now *liveProject, s api.Service, at time.Time) (status string, up bool) {
	members := now.instances[s.Name]
	settled, ready := true, 0
	for _, i := range members {
		if i.State == cluster.Active {
			settled = w.settled(i, now.checked(i), at) && settled
		}
		if i.Ready || completed(i) {
			ready++
		}
	}
	unready := slices.IndexFunc(members, func(i api.Instance) bool { return !i.Ready && !completed(i) })
	switch {
	case s.State == api.ServiceWaiting && len(s.WaitsFor) > 0:
		return now.waitingFor(s.WaitsFor), false
	case s.Count == 0 && len(members) == 0:
		return "no instances", true
	case s.State == api.ServiceEnded:
		return "completed", true
	case s.State == api.ServiceReady && len(members) > 0 && len(where(members, completed)) == len(members):
		return "running", false // the service was read before they ended
	case s.State == api.ServiceReady && ready >= s.Count && settled && w.mustComplete(now, s):
		return "running", false
	case s.State == api.ServiceReady && ready >= s.Count && settled:
		return now.instanceStatus(members[0]), true
	case !slices.ContainsFunc(members, func(i api.Instance) bool { return i.Restarts > 0 }):
		w.busy = at
	}
	switch {
	case unready >= 0 && retrying(members[unready]):
		return members[unready].Reason, false
	case unready >= 0 && members[unready].Progress != nil && members[unready].Progress.Step == "pull":
		return "pulling " + s.Image, false
	case unready >= 0:
		return now.instanceStatus(members[unready]), false
	}
	if len(members) < s.Count && s.State != api.ServiceWaiting && s.Reason != "" {
		return s.Reason, false // such as a full quota
	}
	return "starting", false
}

// settled reports whether an active instance has run for long enough.
func (w *projectWatch) settled(i api.Instance, checked bool, at time.Time) bool {
	since, seen := w.runs[runOf(i)]
	if !seen {
		since, w.runs[runOf(i)] = at, at
	}
	return checked || i.Restarts == 0 && at.Sub(since) >= settleTime || at.Sub(since) >= recoveryTime
}

// mustComplete reports whether an expected service depends on the completion of this one.
func (w *projectWatch) mustComplete(now *liveProject, s api.Service) bool {
	return slices.ContainsFunc(now.services, func(other api.Service) bool {
		return w.goals[other.Name] != nil && slices.ContainsFunc(other.DependsOn, func(d cluster.Dependency) bool {
			return d.Service == s.Name && d.Until() == cluster.UntilCompleted
		})
	})
}

// instanceStatus describes an instance in the terms of Compose.
func (p *liveProject) instanceStatus(i api.Instance) string {
	switch {
	case i.State == cluster.Active && (i.Health == cluster.HealthFailing || i.Health == cluster.HealthFailed):
		return "unhealthy"
	case i.State == cluster.Active && p.checked(i) && i.Ready:
		return "healthy"
	case i.State == cluster.Active && p.checked(i):
		return "running (health: starting)"
	case i.State == cluster.Active && i.Ready:
		return "running"
	case i.State == cluster.Exited && i.ExitCode != nil:
		return fmt.Sprintf("exited (%d)", *i.ExitCode)
	case crashing(i):
		end, _, _ := strings.Cut(i.Reason, "; ") // the length of the pause follows
		return strings.TrimSuffix("restarting: "+end, ": ")
	case i.State == cluster.Active, i.State == cluster.Scheduled, i.State == cluster.Starting, i.State == cluster.Pending && i.Reason == "":
		return "starting"
	case i.State == cluster.Pending, i.State == cluster.Failed, i.State == cluster.Missing:
		return fmt.Sprintf("%s: %s", i.State, i.Reason)
	}
	return string(i.State)
}

// failure returns why a service will not come up, or nil while it still may.
func (w *projectWatch) failure(now *liveProject, s api.Service, at time.Time) *api.ServiceFailure {
	f, members := s.Failure, now.instances[s.Name]
	for _, i := range members {
		if !retrying(i) {
			delete(w.retrying, i.ID)
		} else if w.retrying[i.ID] = cmp.Or(w.retrying[i.ID], at); at.Sub(w.retrying[i.ID]) >= retryPatience {
			return &api.ServiceFailure{Service: s.Name, Instance: i.Name, Cause: api.CauseStart, Reason: i.Name + " is still " + i.Reason}
		}
	}
	pulling := slices.ContainsFunc(members, func(i api.Instance) bool { return i.Progress != nil && i.Progress.Step == "pull" })
	accompanied := slices.ContainsFunc(now.services, func(other api.Service) bool {
		return other.Name != s.Name && other.State != api.ServiceWaiting && other.State != api.ServiceEnded
	})
	switch {
	case s.State == api.ServiceFailed && pulling: // it recovers when the pull ends
		return nil
	case f != nil && f.Service != s.Name && w.goals[f.Service] != nil && !now.ended(f.Service): // its own turn decides
		return nil
	case f != nil && f.Cause == api.CauseCheck && w.mustComplete(now, s): // it may inherit a server's check
		return nil
	case f != nil && f.Cause == api.CauseCrashLoop && accompanied && at.Sub(w.busy) < crashPatience:
		return nil
	case f != nil:
		return f
	case halted(s), s.Rollout == cluster.RolloutRolledBack && s.Revision < w.goals[s.Name].revision:
		return &api.ServiceFailure{Service: s.Name, Cause: api.CauseService, Reason: s.Reason}
	}
	return nil
}

func (p *liveProject) ended(name string) bool {
	s, _ := p.service(name)
	return s.State == api.ServiceEnded
}

var causeWords = map[api.FailureCause]string{
	api.CauseCheck: "is unhealthy",
	api.CauseStart: "could not start",
}

// shownLines is how much of a failed service's log is shown.
const shownLines = 10

// report shows the end of a failed instance's log, and returns the error.
func (w *projectWatch) report(ctx context.Context, now *liveProject, f api.ServiceFailure) error {
	s, _ := now.service(f.Service)
	text := fmt.Sprintf("service %s %s: %s", composeName(s), cmp.Or(causeWords[f.Cause], "has failed"), f.Reason)
	waiting := where(now.services, func(other api.Service) bool {
		return other.Name != s.Name && other.Failure != nil && other.Failure.Service == s.Name
	})
	if len(waiting) > 0 {
		text += "; still waiting for it: " + composeNames(waiting)
	}
	if f.Instance == "" || f.Cause == api.CauseStart {
		return reworded{cluster.ErrConflict, fmt.Sprintf("%s; see `ciao explain service %s`", text, s.Name)}
	}
	ctx, cancel := context.WithTimeout(ctx, lastLineWait)
	defer cancel()
	var tail strings.Builder
	_ = now.client.Logs(ctx, f.Instance, client.Logs{Tail: shownLines}, &tail) // the error below matters more
	w.line.end()
	for line := range strings.Lines(tail.String()) {
		fmt.Fprintf(w.log, "%s | %.*s\n", composeName(s), maxLastLine, terminal.Printable(strings.TrimRight(line, "\r\n")))
	}
	return reworded{cluster.ErrConflict, fmt.Sprintf("%s; see `ciao compose logs %s`", text, composeName(s))}
}

// show prints a line for each new status, except for a service that was up from the start.
func (w *projectWatch) show(s api.Service, status string, up bool) {
	last := w.shown[s.Name]
	if between := status == "starting" || status == "restarting"; between && (strings.HasPrefix(last, "restarting") || strings.HasPrefix(last, "pulling")) {
		return // it would alternate with these
	}
	if status != last && (last != "" || !up) {
		w.line.end()
		fmt.Fprintf(w.log, "%s: %s\n", terminal.Printable(composeName(s)), terminal.Printable(status))
		w.advanced = time.Now()
	}
	w.shown[s.Name] = status
}

// pulse shows how far the pulls are: on the last line of a terminal, and now and then in a log.
func (w *projectWatch) pulse(open int, percents string) {
	if percents != w.percents {
		w.percents, w.advanced = percents, time.Now()
	}
	if percents != "" {
		percents = "; pulling " + terminal.Printable(percents)
	}
	text := fmt.Sprintf("%d of %d up%s", len(w.goals)-open, len(w.goals), percents)
	switch {
	case open == 0:
	case w.line.due():
		w.line.draw("%.79s", text)
	case w.line.out == nil && percents != "" && time.Since(w.pulsed) >= logPulse:
		w.pulsed = time.Now()
		fmt.Fprintln(w.log, text)
	}
}
