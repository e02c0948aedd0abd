package reconciler

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// verdict is the result of a report.
type verdict int

const (
	nothing verdict = iota // late, repeated or impossible
	changed                // the instance changed
	removed                // no node holds it any more
	stray                  // the node should not have it
)

// record applies a node's report to an instance. It is pure. leaving says that the node is being
// evacuated. A report of another node or an older generation changes nothing.
func record(i cluster.Instance, node string, report payload.InstanceReport, leaving bool, now time.Time) (cluster.Instance, verdict) {
	gone := report.State == cluster.Gone
	switch {
	case i.Node != node && gone:
		return i, nothing
	case i.Node == node && i.Arriving != "" && i.State != cluster.Missing: // it has had no command yet
		return i, nothing
	case i.Node != node: // a node that was lost may still have an instance that runs elsewhere now
		return i, stray
	case report.Generation < i.Generation && i.State == cluster.Missing && !gone:
		// its node is back and never received this generation
		if i.Desired == cluster.WantActive {
			state.Enter(&i, cluster.Scheduled, "", now)
		} else {
			state.Enter(&i, cluster.Stopping, "", now)
		}
		return i, changed
	case report.Generation < i.Generation:
		return i, nothing
	}
	before := i
	i.Generation = report.Generation // higher after a restore, which loses starts
	switch {
	case i.State == cluster.Deleting && gone:
		return i, removed
	case i.State == cluster.Deleting && i.Generation != before.Generation:
		return i, changed // the node ignores commands for the older one
	case i.State == cluster.Deleting:
		return i, nothing
	case i.State == cluster.Pending && gone:
		// the node that refused it has deleted it: try elsewhere
		state.LeaveNode(&i)
		i.Generation++
		return i, changed
	case state.Ended(i.State) && gone && leaving:
		state.LeaveNode(&i)
		return i, changed
	case i.State == cluster.Pending:
		return i, nothing
	case i.Resuming && report.State == cluster.Starting && report.Cause == "" && report.Restarts == 0:
		return before, nothing // it stays in its service's balancer
	}
	next, ok := reported(i, report)
	if ok && i.Spec.OnExit == cluster.RunOnce {
		next, report.Reason, ok = reportedOnce(before, report, next)
	}
	if !gone {
		i.ImageVolumes, i.Paths = report.ImageVolumes, clipPaths(report.Paths)
	}
	// While its service restarts it, its pin is already that of the next generation.
	if report.Pin.Fixed() && report.Pin.Valid() && i.Job == "" && !i.Member.Restarting {
		i.Pin = report.Pin
	}
	if !ok || !i.State.May(next) {
		if before.ImageVolumes == i.ImageVolumes && before.Pin == i.Pin {
			return before, nothing
		}
		before.ImageVolumes, before.Pin = i.ImageVolumes, i.Pin
		return before, changed
	}
	state.Enter(&i, next, state.Clip(report.Reason), now)
	i.ExitCode, i.Restarts, i.Forgiven, i.Cause = nil, report.Restarts, report.Forgiven, clipCause(report.Cause)
	if i.Restarts > before.Restarts && i.Crashes() > 0 {
		state.NoteCrash(&i, i.Forgiven >= before.Restarts, now)
	}
	if i.Restarts != before.Restarts || i.Generation != before.Generation { // a new run
		i.Probe, i.Check, i.Answers = cluster.Verdict{}, cluster.Verdict{}, nil
	}
	switch next {
	case cluster.Pending:
		if report.State == cluster.Failed && before.State != cluster.Stopping {
			i.Refusals = refusedBy(i.Refusals, node, i.Reason)
		}
	case cluster.Active:
		i.Bound, i.Paused, i.Resuming = true, report.Paused, false
	case cluster.Exited, cluster.Stopped:
		i.Bound = i.Bound || report.State == cluster.Exited
		i.ExitCode = report.ExitCode
	}
	if same(before, i) {
		return before, nothing
	}
	return i, changed
}

// clipCause bounds a cause from a node, which may know causes that this version does not.
func clipCause(cause cluster.Cause) cluster.Cause { return cluster.Cause(state.Clip(string(cause))) }

// clipPaths drops paths that exceed what a launcher sends.
func clipPaths(paths *cluster.InstancePaths) *cluster.InstancePaths {
	const maxBytes = 1024
	if paths == nil || len(strings.Join(slices.Concat(paths.ImageVolumes, paths.Created), ":")) > maxBytes {
		return nil
	}
	return paths
}

// maxRefusals is how many refusals are kept with an instance.
const maxRefusals = 5

// refusedBy adds a refusal to the latest ones.
func refusedBy(refusals []cluster.Refusal, node, reason string) []cluster.Refusal {
	return append(slices.Clone(refusals[max(0, len(refusals)-maxRefusals+1):]), cluster.Refusal{Node: node, Reason: reason})
}

// reported is the state that follows from a report; false when nothing does.
func reported(i cluster.Instance, report payload.InstanceReport) (cluster.State, bool) {
	wanted := i.Desired == cluster.WantActive
	if wanted && i.State == cluster.Stopping { // it stops only to leave its node
		return cluster.Pending, state.Ended(report.State) || report.State == cluster.Gone
	}
	switch report.State {
	case cluster.Scheduled, cluster.Starting:
		return cluster.Starting, i.State != cluster.Stopping
	case cluster.Active:
		return cluster.Active, i.State != cluster.Stopping
	case cluster.Stopping:
		return cluster.Stopping, !wanted
	case cluster.Stopped:
		switch {
		case wanted && i.State == cluster.Missing: // its node went missing while it stopped to leave it
			return cluster.Pending, true
		case wanted:
			return cluster.Exited, true
		}
		return cluster.Stopped, true
	case cluster.Exited:
		if i.State == cluster.Stopping {
			return cluster.Stopped, true
		}
		return cluster.Exited, true
	case cluster.Failed:
		switch {
		case i.State == cluster.Stopping:
			return cluster.Stopped, true
		case report.Retry && wanted && !i.Bound && i.State.May(cluster.Pending) && !state.Ended(i.State):
			return cluster.Pending, true
		}
		return cluster.Failed, true
	case cluster.Gone:
		return absent(i)
	}
	return "", false
}

// reportedOnce corrects the next state of an instance that runs once: where another instance would
// start again or move, it fails. It also returns the reason.
func reportedOnce(i cluster.Instance, report payload.InstanceReport, next cluster.State) (cluster.State, string, bool) {
	leaving := next == cluster.Pending && (i.State == cluster.Stopping || i.State == cluster.Missing)
	switch {
	case state.Ended(i.State) && state.Ended(next) && report.Generation == i.Generation:
		return "", "", false // a late stop must not replace its result
	case leaving && report.State == cluster.Exited:
		return cluster.Exited, report.Reason, true
	case leaving && report.State != cluster.Failed:
		return cluster.Failed, fmt.Sprintf("node %s is being evacuated", i.Node), true
	case leaving && !report.Retry:
		return cluster.Failed, report.Reason, true
	case report.State == cluster.Gone && !state.Ended(next):
		return cluster.Failed, fmt.Sprintf("node %s has no record of it", i.Node), true
	}
	return next, report.Reason, true
}

// absent is the state of an instance that its node does not have.
func absent(i cluster.Instance) (cluster.State, bool) {
	switch i.State {
	case cluster.Starting, cluster.Active, cluster.Stopping, cluster.Missing:
	default:
		return "", false
	}
	switch {
	case i.Desired != cluster.WantActive:
		return cluster.Stopped, true
	case i.State == cluster.Missing: // it may never have started, so it waits for its network first
		return cluster.Scheduled, true
	}
	return cluster.Starting, i.State != cluster.Stopping
}

// same reports whether two versions of an instance differ in nothing that reports change.
func same(a, b cluster.Instance) bool {
	code := func(c *int) int {
		if c == nil {
			return -1 << 31
		}
		return *c
	}
	return a.State == b.State && a.Reason == b.Reason && a.Bound == b.Bound && a.Node == b.Node &&
		a.Generation == b.Generation && a.Restarts == b.Restarts && a.Forgiven == b.Forgiven && reflect.DeepEqual(a.Paths, b.Paths) && code(a.ExitCode) == code(b.ExitCode) &&
		a.ImageVolumes == b.ImageVolumes && a.Pin == b.Pin && a.Cause == b.Cause && a.Paused == b.Paused && a.Resuming == b.Resuming
}

// changeEvent is the event of a changed instance; none, without a reason, when the change is not
// worth one.
func changeEvent(before, i cluster.Instance) cluster.Event {
	what := "Instance " + i.Name
	if i.IsCNCI() {
		what = "CNCI " + i.Name
	}
	if i.Restarts > before.Restarts {
		return restartEvent(what, i)
	}
	if before.State == i.State {
		return impairedEvent(what, before, i)
	}
	switch i.State {
	case cluster.Scheduled:
		if i.Explanation == "" || before.State != cluster.Pending {
			return cluster.Event{}
		}
		return state.InstanceEvent(i, cluster.Info, "Placed", fmt.Sprintf("%s was placed on node %s: %s", what, i.Node, i.Explanation))
	case cluster.Active:
		if before.State == cluster.Missing {
			return state.InstanceEvent(i, cluster.Info, "Returned", what+" is active again.")
		}
		if i.Restarts > 0 && before.State == cluster.Starting {
			return cluster.Event{} // the restart had an event
		}
		return state.InstanceEvent(i, cluster.Info, "Started", what+" is active.")
	case cluster.Stopped:
		if before.State == cluster.Stopping && i.Reason != "" { // for example, it was killed
			return state.InstanceEvent(i, cluster.Warning, "Stopped", what+" was stopped").WithDetail(i.Reason)
		}
		return state.InstanceEvent(i, cluster.Info, "Stopped", what+" was stopped.").WithDetail("")
	case cluster.Exited:
		return exitEvent(what, i)
	case cluster.Failed:
		return state.InstanceEvent(i, cluster.Error, "Failed", what+" failed").WithDetail(i.Reason)
	case cluster.Missing:
		return state.InstanceEvent(i, cluster.Warning, "Missing", what+" is missing").WithDetail(i.Reason)
	case cluster.Pending:
		if before.Node != "" {
			return leaveEvent(what, before, i)
		}
	}
	return cluster.Event{}
}

// impairedEvent is the event of an active instance that stops working properly, or works again.
func impairedEvent(what string, before, i cluster.Instance) cluster.Event {
	switch {
	case i.State != cluster.Active || i.Desired != cluster.WantActive || (before.Reason == "") == (i.Reason == ""):
		return cluster.Event{}
	case i.Reason != "":
		event := state.InstanceEvent(i, cluster.Warning, "Impaired", what+" is active, but "+i.Reason)
		event.Summary = what + " is impaired"
		return event
	}
	return state.InstanceEvent(i, cluster.Info, "Recovered", what+" is no longer impaired").WithDetail(before.Reason)
}

// leaveEvent says why an instance has left its node.
func leaveEvent(what string, before, i cluster.Instance) cluster.Event {
	switch {
	case i.Reason == "":
		return state.InstanceEvent(i, cluster.Info, "Moving", what+" has left its node and is being rescheduled.").WithDetail("")
	case before.State == cluster.Scheduled || before.State == cluster.Starting:
		return state.InstanceEvent(i, cluster.Warning, "Refused", what+" was refused by its node and is being rescheduled").WithDetail(i.Reason)
	}
	return state.InstanceEvent(i, cluster.Warning, "Moving", what+" is being rescheduled").WithDetail(i.Reason)
}

// restartEvent says that an instance ended and its node started it again. The reason is missing if
// it ran again before the node could report why.
func restartEvent(what string, i cluster.Instance) cluster.Event {
	message := fmt.Sprintf("%s has exited and is started again (restart %d)", what, i.Restarts)
	detail := ""
	if i.State == cluster.Starting {
		detail = i.Reason
	}
	severity := cluster.Warning
	if i.Crashes() == 0 {
		severity = cluster.Info
	}
	return state.InstanceEvent(i, severity, "Restarted", message).WithDetail(detail)
}

func exitEvent(what string, i cluster.Instance) cluster.Event {
	severity := cluster.Info
	if i.ExitCode != nil && *i.ExitCode != 0 {
		severity = cluster.Warning
	}
	event := state.InstanceEvent(i, severity, "Exited", what+" ended").WithDetail(i.Reason)
	if i.ExitCode != nil {
		event.Summary += fmt.Sprintf(" with code %d", *i.ExitCode)
	}
	return event
}
