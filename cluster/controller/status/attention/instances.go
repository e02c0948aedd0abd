package attention

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// CrashLoop is the number of automatic restarts after which an instance counts as failed while it
// waits for the next one. Its node's pauses add up to 7 s by then.
const CrashLoop = 5

// slowCrashLoop is the number of bouts of crashes after which an instance needs attention, although
// it runs steadily in between.
const slowCrashLoop = 3

const (
	patience      = 5 * time.Minute  // for a change of state
	shortPatience = 30 * time.Second // for one that has met an obstacle
	probation     = time.Minute      // of a run that follows a crash loop
	repairPeriod  = 15 * time.Minute // after a service has restarted a failed instance
)

// Finding is what an instance's row says about it at any time, so it can be kept with the row.
type Finding struct {
	Severity    cluster.Severity
	Cause       cluster.Cause
	from, until time.Time // when it applies; zero is unbounded
}

// Data is the state of an instance's data or node, which other rows record.
type Data int

// States of data.
const (
	DataIntact Data = iota
	DataLost
	DataRestoring
	DataRestoreFailed
	DataOnMissingNode   // the instance itself becomes missing only after the node's grace period
	DataRestoreUnplaced // its restore waits, and has no node
)

// Examine returns nil if an instance cannot need attention before its row or its data changes.
func Examine(i cluster.Instance) *Finding {
	changed := cmp.Or(i.Changed, i.Created)
	fail := func(cause cluster.Cause) *Finding { return &Finding{Severity: cluster.Error, Cause: cause} }
	warn := func(cause cluster.Cause) *Finding { return &Finding{Severity: cluster.Warning, Cause: cause} }
	after := func(wait time.Duration, cause cluster.Cause) *Finding {
		return &Finding{Severity: cluster.Warning, Cause: cause, from: changed.Add(wait)}
	}
	wanted := i.Desired == cluster.WantActive && !i.Retired
	ended := i.State == cluster.Stopped || i.State == cluster.Exited || i.State == cluster.Failed
	repaired := i.Member.Retries > 0 && changed.Sub(i.Member.Retried) < repairPeriod && !i.Member.Trial.After(i.Member.Retried)
	switch {
	case ended && (i.Job != "" || i.Retired): // its job judges the run
		return nil
	case i.State == cluster.Stopped && i.Cause == cluster.CauseLocalData:
		return fail(cluster.CauseLost)
	case i.State == cluster.Missing && wanted:
		return fail(cmp.Or(i.Cause, cluster.CauseMissing))
	case i.State == cluster.Missing:
		return warn(cmp.Or(i.Cause, cluster.CauseMissing))
	case i.Member.Sidelined && wanted:
		return warn(cluster.CauseImpaired)
	case repaired && i.Member.Restarting:
		return warn(cluster.CauseUnready)
	case ended && !wanted, Completed(i), i.Paused:
		return nil
	case !wanted, i.State == cluster.Stopping:
		return after(patience+time.Duration(i.StopGrace()), cluster.CauseStuck)
	case i.State == cluster.Exited:
		return fail(cluster.CauseExit)
	case i.State == cluster.Failed && i.Why() == "" && i.Node == "" && len(i.Refusals) == 0:
		return fail(cluster.CauseNoNode)
	case i.State == cluster.Failed, i.State == cluster.Starting && i.Why() != "":
		return fail(cmp.Or(i.Why(), cluster.CauseStart))
	case i.State == cluster.Active && i.Cause == cluster.CauseStorage: // it explains a failed check
		return fail(cluster.CauseStorage)
	case i.State == cluster.Active && i.Why() == cluster.CauseUnreachable:
		return fail(cluster.CauseUnreachable)
	case i.State == cluster.Active && i.Probe.Fails() && (i.Spec.Health == nil || i.Spec.Health.Port == 0): // its CNCI only asks whether it answers
		return fail(cluster.CauseUnreachable)
	case i.State == cluster.Active && (i.Probe.Fails() || i.Check.Fails()):
		return fail(cluster.CauseCheck)
	case i.State == cluster.Starting && i.Crashes() >= CrashLoop:
		return fail(cluster.CauseCrashLoop)
	case i.Crashes() > 0 && !i.Ready():
		return warn(cluster.CauseCrashLoop)
	case i.State == cluster.Active && i.Reason != "":
		return warn(cluster.CauseImpaired)
	case i.Ready() && i.Crashed.Bouts >= slowCrashLoop && (i.LeftData == nil || i.Crashed.Last.Sub(i.LeftData.Lost) > emptyNotice):
		return &Finding{Severity: cluster.Warning, Cause: cluster.CauseCrashLoop, until: i.Crashed.Last.Add(state.CrashMemory)}
	case i.Ready() && i.Crashes() >= CrashLoop:
		return &Finding{Severity: cluster.Warning, Cause: cluster.CauseCrashLoop, until: changed.Add(probation)}
	case i.Ready() && i.LeftData != nil && !i.LeftData.Lost.IsZero():
		return &Finding{Severity: cluster.Warning, Cause: cluster.CauseLost, until: i.LeftData.Lost.Add(emptyNotice)}
	case i.Ready():
		return nil
	case i.State == cluster.Pending && len(i.Refusals) > 0:
		return warn(cluster.CauseStart)
	case i.State == cluster.Pending && i.Node == "" && i.Reason != "":
		return warn(cluster.CauseNoNode)
	case repaired:
		return warn(cluster.CauseUnready)
	case i.State == cluster.Active:
		return after(patience+time.Duration(i.Spec.Health.WithDefaults().StartPeriod), cluster.CauseUnready)
	case i.Reason != "":
		return after(shortPatience, cluster.CauseStuck)
	}
	return after(patience, cluster.CauseStuck)
}

// Completed reports whether an instance has exited with code 0.
func Completed(i cluster.Instance) bool {
	return i.State == cluster.Exited && i.ExitCode != nil && *i.ExitCode == 0
}

// FailsCheck reports whether the finding is a failed check, which a missing node explains. f may be
// nil.
func (f *Finding) FailsCheck() bool {
	return f != nil && (f.Cause == cluster.CauseCheck || f.Cause == cluster.CauseUnreachable)
}

// At returns the finding that applies at a time, given the instance's data. f may be nil.
func (f *Finding) At(now time.Time, data Data) *Finding {
	switch {
	case data == DataRestoreFailed:
		return &Finding{Severity: cluster.Error, Cause: cluster.CauseRestore}
	case f == nil, now.Before(f.from), !f.until.IsZero() && now.After(f.until):
		return nil
	case data == DataRestoreUnplaced && (f.Cause == cluster.CauseNoNode || f.Cause == cluster.CauseLost):
		return &Finding{Severity: cluster.Error, Cause: cluster.CauseNoNode}
	case (data == DataRestoring || data == DataRestoreUnplaced) && f.Cause != cluster.CauseMissing:
		return nil
	case data == DataOnMissingNode && f.FailsCheck():
		return &Finding{Severity: cluster.Error, Cause: cluster.CauseMissing}
	case data == DataLost && f.Cause == cluster.CauseNoNode:
		return &Finding{Severity: cluster.Error, Cause: cluster.CauseLost}
	}
	return f
}

// Instance decides about an instance.
func Instance(i cluster.Instance, data Data, now time.Time) *cluster.Concern {
	f := Examine(i).At(now, data)
	if f == nil {
		return nil
	}
	explain := func(advice string) cluster.NextStep { return step(advice, "explain", "instance", i.Name) }
	next := cluster.NextStep{Advice: "Read the log", Command: "ciao logs " + i.Name, Kind: "instance", Ref: i.Name, View: cluster.ViewLog}
	summary, detail, since := "", i.Reason, i.Changed
	switch f.Cause {
	case cluster.CauseExit:
		summary = "has exited with an error"
	case cluster.CauseCrashLoop:
		switch {
		case i.Crashed.Bouts >= slowCrashLoop:
			summary, since = fmt.Sprintf("keeps exiting (%d restarts)", max(i.Restarts, i.Crashed.Bouts)), i.Crashed.First
		case i.Crashes() == 1:
			summary = "has exited, and is being restarted"
		default:
			summary = fmt.Sprintf("keeps exiting (%d restarts)", i.Crashes())
		}
	case cluster.CauseCheck:
		summary, detail = "is unhealthy", i.Unready()
	case cluster.CauseUnreachable:
		summary, detail = "is unreachable", i.Probe.Reason
	case cluster.CauseUnready:
		if summary, detail = "has not become ready", cmp.Or(i.Unready(), i.Reason); f.from.IsZero() {
			summary = "is being restarted after a failure"
		}
		if i.State == cluster.Scheduled && i.Reason != "" {
			summary, next = "cannot start yet", explain("See what it waits for")
		}
	case cluster.CauseImpaired:
		summary, next = "is impaired", explain("Remove the cause; it recovers by itself")
		if i.Member.Sidelined {
			summary, detail, next = "gets no connections", i.Unready(), explain(askOperator)
		}
	case cluster.CauseEngine:
		summary, detail, next = "is on a node whose engine does not answer", "", explain(askOperator)
	case cluster.CauseStorage:
		summary, next = "cannot use a volume in Ceph", explain("Unless the volume itself is full, ask an operator to check Ceph")
	case cluster.CauseDisk:
		summary, next = "waits for its data", explain("Ask an operator to mount the disk; the instance then starts by itself")
	case cluster.CauseOutgrown:
		summary, next = "was stopped", explain("Start it and delete files, or first declare the size that it needs")
	case cluster.CauseGrant:
		summary, next = "waits for a granted directory or device", explain("Ask an operator to bring it back on the node; the instance then starts by itself")
		if i.State != cluster.Starting {
			summary, next = "cannot use a grant", explain("Remove the cause, and start it again")
		}
	case cluster.CauseImage:
		service := strings.TrimSuffix(i.Name, fmt.Sprint("-", i.Number))
		summary, next = "waits for the image that was deployed", takeCurrentImage("Make that image available, or accept the current one, which may change the data", service, i.Pin)
	case cluster.CausePull:
		summary, next = "cannot pull its image", explain("Check the image's name and its registry")
	case cluster.CauseArchitecture:
		summary, next = "has an image for another architecture", explain("Use another image, or set requirements.architecture")
	case cluster.CauseLogin:
		summary, next = "was denied its image", explain("Check the image's name, or add a registry login")
	case cluster.CauseNoNode:
		summary, next = "has no node", explain("Lower its requirements, or make room")
	case cluster.CauseMissing:
		summary, next = "is on a missing node", explain("Ask an operator to bring the node back, or to mark it as lost")
	case cluster.CauseStuck:
		summary, next = "is still "+string(i.State), explain("See what it waits for")
	case cluster.CauseRestore:
		summary, detail, next = "waits for a restore that has failed", "", step("Remove the cause, and retry the restore", "show", "instance", i.Name)
	case cluster.CauseLost:
		summary, next = "has lost data with its node", Recovery("instance", i.Name, Copies{})
		switch i.State {
		case cluster.Pending: // the scheduler's reason only says that the node is gone
			detail = ""
		case cluster.Stopped: // the rest of its reason is advice from the time of the loss
			detail = detail[:strings.IndexAny(detail+";", ",;")]
		case cluster.Active:
			summary, detail = "has started empty", "its data was lost with its node"
		}
	default: // also the causes of newer nodes
		summary, next = "cannot start", explain("Remove the cause, and start it again")
	}
	return concern(f.Severity, f.Cause, i.Name+" "+summary, detail, since, next)
}
