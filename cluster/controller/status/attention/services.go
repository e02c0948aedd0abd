package attention

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// rollbackNotice is how long an automatic rollback needs attention, unless an update or a
// deployment follows.
const rollbackNotice = 24 * time.Hour

// Members summarizes the instances of a service or a job.
type Members struct {
	Ready, Completed int
	Troubled         int
	// Worst is the concern of the instance that needs the most attention, and Revision its
	// revision.
	Worst    *cluster.Concern
	Revision uint64
	// FailedPull is the latest request for the image of a successor whose last attempt has failed.
	FailedPull cluster.ImagePull
	// Reversible is true if a rollback undoes their unfinished update and nothing else.
	Reversible bool
	// Accepted is true if the project has since been deployed with the workload that a rollback has
	// returned to.
	Accepted bool
}

// Blocker is the failed dependency that a service waits for. It is zero if there is none.
type Blocker struct {
	Service, Reason string
	Exists          bool
}

// isAutomatic reports whether the controller has begun a rollback. A user's has no reason.
func isAutomatic(r cluster.Rollout) bool { return r.Back && r.Reason != "" && !r.Held }

// Service decides about a service, which stands for its instances.
func Service(s cluster.Service, m Members, blocker Blocker, now time.Time) *cluster.Concern {
	severity, ready := cluster.Warning, fmt.Sprintf("%d of %d ready", m.Ready, s.Spec.Count)
	if m.Ready == 0 && m.Completed < s.Spec.Count && !s.Deleting {
		severity = cluster.Error
	}
	r := s.Rollout
	automatic := isAutomatic(r)
	switch {
	case s.Deleting:
		return m.concern(cluster.Warning, "service", s.Name, "being deleted")
	case blocker.Service != "":
		next := step("Repair "+blocker.Service+" first", "explain", "service", blocker.Service)
		if !blocker.Exists {
			next = step("Create "+blocker.Service+", or remove the dependency", "explain", "service", s.Name)
		}
		return concern(severity, cluster.CauseDependency, ready+"; a dependency has failed", blocker.Reason, s.Wait.Since, next)
	case r.Halted() && !r.Held && s.Spec.Count > 0:
		summary := fmt.Sprintf("%s; %s has failed", ready, rollout(s))
		if r.State == cluster.RolloutPaused {
			summary += ", and is paused"
		}
		return concern(cluster.Error, cluster.CauseUpdateFailed, summary, r.Reason, r.Changed, afterFailure(s, m))
	case automatic && r.State == cluster.RolloutRollingBack:
		summary := fmt.Sprintf("%s; an update has failed, and is being rolled back to revision %d", ready, s.Current.Number)
		return concern(severity, cluster.CauseRolledBack, summary, r.Reason, r.Started, afterFailure(s, m))
	case m.Worst != nil && r.Active() && m.Revision == s.Current.Number && s.Previous != nil:
		return m.concern(severity, "service", s.Name, ready+"; "+rollout(s)+" is failing")
	case r.Active() && m.FailedPull.Error != "" && m.FailedPull.Revision == s.Current.Number && !m.FailedPull.Since.Before(r.Changed):
		next := step("Check the image's name and its registry", "explain", "service", s.Name)
		return concern(severity, cluster.CausePull, ready+"; "+rollout(s)+" cannot pull its image", m.FailedPull.Error, m.FailedPull.Since, next)
	case m.Worst != nil:
		return m.concern(severity, "service", s.Name, ready)
	case s.Obstacle.Reason != "":
		next := step("Remove the obstacle; the service then continues", "explain", "service", s.Name)
		return concern(severity, cluster.CauseBlocked, ready+"; it is blocked", s.Obstacle.Reason, s.Obstacle.Since, next)
	case automatic && r.State == cluster.RolloutRolledBack && now.Sub(r.Changed) < rollbackNotice && s.Spec.Count > 0 && !m.Accepted:
		summary := fmt.Sprintf("%s; an update has failed, and was rolled back to revision %d", ready, s.Current.Number)
		return concern(cluster.Warning, cluster.CauseRolledBack, summary, r.Reason, r.Started, afterFailure(s, m))
	}
	return nil
}

// Unpublished is the concern of a service with a port that an ingress node does not publish. open
// counts the endpoints that work.
func Unpublished(s cluster.Service, open int, problem string) *cluster.Concern {
	next := step("Follow the remedy, then check its ports", "show", "service", s.Name)
	if open == 0 {
		return concern(cluster.Error, cluster.CauseNoIngress, "its ports are not published on the ingress", problem, s.Current.Created, next)
	}
	return concern(cluster.Warning, cluster.CauseNoIngress, "a port is not published on every ingress node", problem, s.Current.Created, next)
}

// OtherImage is the concern of a service whose instance does not run the deployed image.
func OtherImage(s cluster.Service, i cluster.Instance) *cluster.Concern {
	detail := fmt.Sprintf("it has %.19s of %s instead of %.19s", i.Pin.Version(), i.Spec.Image, s.Current.Pin.Version())
	next := takeCurrentImage("Deploy the current image to all instances", s.Name, s.Current.Pin)
	if s.Current.Pin.Digest == "" {
		next.Advice = "Give all nodes the same image, and deploy it"
	}
	return concern(cluster.Warning, cluster.CauseImage, i.Name+" runs another image than was deployed", detail, i.Changed, next)
}

// takeCurrentImage returns the step that replaces a service's pinned image with that of its tag.
func takeCurrentImage(advice, service string, pin cluster.ImagePin) cluster.NextStep {
	flag := "--pull"
	if pin.Digest == "" { // it may be in no registry
		flag = "--recreate"
	}
	return cluster.NextStep{Advice: advice, Command: "ciao restart service " + service + " " + flag, Kind: "service", Ref: service}
}

// rollout names a service's latest change.
func rollout(s cluster.Service) string {
	switch {
	case s.Rollout.Back:
		return fmt.Sprint("the rollback to revision ", s.Current.Number)
	case s.Previous == nil:
		return fmt.Sprint("the start of revision ", s.Current.Number)
	}
	return fmt.Sprint("the update to revision ", s.Current.Number)
}

// afterFailure returns the next step after a failed update. It leads to the log if a program has
// run.
func afterFailure(s cluster.Service, m Members) cluster.NextStep {
	remedy := "correct the service"
	if m.Reversible {
		remedy += " or roll it back"
	}
	next := step("See the cause, then "+remedy, "explain", "service", s.Name)
	failure := s.LastFailure
	if failure.Instance != "" && !failure.Time.Before(s.Rollout.Started) && (m.Worst == nil || m.Worst.Next.View == cluster.ViewLog) {
		next.Advice, next.View = "Read the log of "+failure.Instance+", then "+remedy, cluster.ViewLog
	}
	return next
}

// concern returns the concern of the worst instance as that of its service or job.
func (m Members) concern(severity cluster.Severity, kind, name, context string) *cluster.Concern {
	if m.Worst == nil {
		return nil
	}
	c := *m.Worst
	if m.Troubled > 1 {
		context += fmt.Sprintf("; %d instances are affected", m.Troubled)
	}
	c.Severity, c.Summary = severity, context+"; "+c.Summary
	if kind == "service" && c.Next.View == cluster.ViewLog { // that log outlasts the instance
		c.Next.Advice, c.Next.Kind, c.Next.Ref = "Read the log of "+c.Next.Ref, kind, name
	}
	return &c
}

// Job decides about a job. A failed run counts until a later one ends in another way. The user of a
// temporary job is watching it.
func Job(j cluster.Job, m Members) *cluster.Concern {
	last, found := j.LastRun()
	if !found || j.Lease > 0 || j.Deleting {
		return nil
	}
	for _, run := range slices.Backward(j.Runs) {
		result := cmp.Or(run.Ending, run.State)
		if result == cluster.RunFailed {
			next := step("Remove the cause, and start the job again", "show", "job", j.Name)
			if run.ExitCode != nil && run.Number == last.Number {
				next.Advice, next.Command, next.View = "Read the log, then start the job again", "ciao logs job/"+j.Name, cluster.ViewLog
			}
			return concern(cluster.Error, cluster.CauseFailed, fmt.Sprintf("run %d has failed", run.Number), run.Reason, run.Finished, next)
		}
		if result != cluster.RunRunning {
			break
		}
	}
	run := fmt.Sprint("run ", last.Number)
	if m.Worst == nil && last.State == cluster.RunRunning && last.Reason != "" {
		return concern(cluster.Warning, cluster.CauseBlocked, run+" is blocked", last.Reason, last.Started, step("Free the volume or quota that it needs", "show", "job", j.Name))
	}
	return m.concern(cluster.Warning, "job", j.Name, run+" is unfinished")
}
