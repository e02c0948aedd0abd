package project

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

const (
	// An instance without a health check counts as running once it has not exited for settleTime.
	// After a crash it needs recoveryTime.
	settleTime   = 500 * time.Millisecond
	recoveryTime = 5 * time.Second
)

var conditionWords = map[cluster.Condition]string{cluster.UntilStarted: "start", cluster.UntilReady: "be healthy", cluster.UntilCompleted: "complete"}

// WaitingFor describes unmet dependencies.
func (p *Project) WaitingFor(all []api.Awaited) string {
	return "waiting for " + strings.Join(namesOf(all, func(a api.Awaited) string {
		s, _ := p.Service(a.Service)
		return composeName(s) + " to " + conditionWords[a.Condition]
	}), ", and ")
}

// status describes a service in a few words, and reports whether it is up.
func (w *watch) status(now *Project, s api.Service, at time.Time) (status string, up bool) {
	members := now.Instances[s.Name]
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
		return now.WaitingFor(s.WaitsFor), false
	case s.Count == 0 && len(members) == 0:
		return "no instances", true
	case s.State == api.ServiceEnded:
		return "completed", true
	case s.State == api.ServiceReady && len(members) > 0 && len(where(members, completed)) == len(members):
		return "running", false // the service was read before they ended
	case s.State == api.ServiceReady && ready >= s.Count && settled && w.mustComplete(now, s):
		return "running", false
	case s.State == api.ServiceReady && ready >= s.Count && settled:
		return now.InstanceStatus(members[0]), true
	case !slices.ContainsFunc(members, func(i api.Instance) bool { return i.Restarts > 0 }):
		w.busy = at
	}
	switch {
	case unready >= 0 && retrying(members[unready]):
		return members[unready].Reason, false
	case unready >= 0 && members[unready].Progress != nil && members[unready].Progress.Step == "pull":
		return "pulling " + s.Image, false
	case unready >= 0:
		return now.InstanceStatus(members[unready]), false
	}
	if len(members) < s.Count && s.State != api.ServiceWaiting && s.Reason != "" {
		return s.Reason, false // such as a full quota
	}
	return "starting", false
}

// settled reports whether an active instance has run for long enough.
func (w *watch) settled(i api.Instance, checked bool, at time.Time) bool {
	since, seen := w.runs[runOf(i)]
	if !seen {
		since, w.runs[runOf(i)] = at, at
	}
	return checked || i.Restarts == 0 && at.Sub(since) >= settleTime || at.Sub(since) >= recoveryTime
}

// mustComplete reports whether an expected service depends on the completion of this one.
func (w *watch) mustComplete(now *Project, s api.Service) bool {
	awaits := func(d cluster.Dependency) bool { return d.Service == s.Name && d.Until() == cluster.UntilCompleted }
	return slices.ContainsFunc(w.required, awaits) || slices.ContainsFunc(now.Services, func(other api.Service) bool {
		return w.goals[other.Name] != nil && slices.ContainsFunc(other.DependsOn, awaits)
	})
}

// InstanceStatus describes an instance in the terms of Compose.
func (p *Project) InstanceStatus(i api.Instance) string {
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
		end, _, _ := strings.Cut(i.Reason, "; ") // the backoff delay follows
		return strings.TrimSuffix("restarting: "+end, ": ")
	case i.State == cluster.Active, i.State == cluster.Scheduled, i.State == cluster.Starting, i.State == cluster.Pending && i.Reason == "":
		return "starting"
	case i.State == cluster.Pending, i.State == cluster.Failed, i.State == cluster.Missing:
		return fmt.Sprintf("%s: %s", i.State, i.Reason)
	}
	return string(i.State)
}

// DockerStatus returns the word that Docker has for an instance's state.
func DockerStatus(i api.Instance) string {
	switch {
	case i.State == cluster.Active, i.State == cluster.Stopping:
		return "running"
	case i.State == cluster.Exited, i.State == cluster.Stopped:
		return "exited"
	case i.State == cluster.Deleting:
		return "removing"
	case i.State == cluster.Missing:
		return "dead"
	case crashing(i):
		return "restarting"
	}
	return "created"
}

// show reports each new status, except for a service that was up from the start.
func (w *watch) show(s api.Service, status string, up bool) {
	last := w.shown[s.Name]
	if between := status == "starting" || status == "restarting"; between && (strings.HasPrefix(last, "restarting") || strings.HasPrefix(last, "pulling")) {
		return // it would alternate with these
	}
	if status != last && (last != "" || !up) {
		w.before.Observer.Send(StatusChanged{composeName(s), status})
		w.advanced = time.Now()
	}
	w.shown[s.Name] = status
}

// pulse reports the overall progress. An advancing pull counts as progress.
func (w *watch) pulse(open int, pulls []Pull) {
	if !slices.Equal(pulls, w.pulls) {
		w.pulls, w.advanced = pulls, time.Now()
	}
	if open > 0 {
		w.before.Observer.Send(Starting{len(w.goals) - open, len(w.goals), pulls})
	}
}
