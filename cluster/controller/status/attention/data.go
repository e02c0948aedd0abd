package attention

import (
	"cmp"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/cron"
)

// VolumeFacts are what other rows say about a volume.
type VolumeFacts struct {
	NodeMissing bool
	UsedMiB     int64 // only of a file system in Ceph, whose size is a hard limit
	Unprotected bool  // scheduled runs should have backed it up, and it has no usable backup
}

// Volume decides about a volume.
func Volume(v cluster.Volume, facts VolumeFacts) *cluster.Concern {
	ref := cmp.Or(v.Name, v.ID)
	about := func(severity cluster.Severity, cause cluster.Cause, summary, advice string) *cluster.Concern {
		return concern(severity, cause, summary, v.Reason, time.Time{}, step(advice, "show", "volume", ref))
	}
	switch {
	case v.Restoring != "": // the restore is judged instead
		return nil
	case v.State == cluster.VolumeLost:
		return concern(cluster.Error, cluster.CauseLost, "it is lost", v.Reason, time.Time{}, Recovery("volume", ref, Copies{}))
	case v.State == cluster.VolumeFailed:
		return about(cluster.Error, cluster.CauseFailed, "it could not be created", "Remove the cause, delete it, and create it again")
	case facts.NodeMissing:
		return about(cluster.Warning, cluster.CauseMissing, "its data is on a missing node", "Ask an operator to bring the node back")
	case NearlyFull(facts.UsedMiB, v.SizeMiB):
		return fullVolume(ref, facts.UsedMiB, v.SizeMiB)
	case v.Reason != "":
		return about(cluster.Warning, cluster.CauseStuck, "its last change is incomplete", "Remove the cause, and repeat the change if it has failed")
	case facts.Unprotected:
		next := cluster.NextStep{Advice: "Check the repository, and back up now", Command: "ciao list repositories", Kind: "repository"}
		return concern(cluster.Warning, cluster.CauseNoBackup, "it has no usable backup", "", time.Time{}, next)
	}
	return nil
}

// Repository decides about a repository, which stands for its backups.
func Repository(r cluster.Repository, overdue bool) *cluster.Concern {
	last := r.Run
	if last.Unfinished() {
		last = r.Previous
	}
	show := func(advice string) cluster.NextStep {
		if r.Tenant == "" { // tenants have repositories with its name
			return step(advice, "show", "repository", r.ID)
		}
		return step(advice, "show", "repository", r.Name)
	}
	const again = "Remove the cause, and back up now"
	switch {
	case r.Damage != "":
		return concern(cluster.Error, cluster.CauseDamage, "it is damaged", r.Damage, time.Time{}, show("Back up to a new repository now"))
	case len(last.Missed) > 0 && last.Result == cluster.BackupFailed:
		return concern(cluster.Error, cluster.CauseIncomplete, "its last run backed up nothing", last.Missed[0], last.Finished, show(again))
	case len(last.Missed) > 0:
		summary := fmt.Sprintf("its last run is incomplete, with %d of %d backed up", last.Done, last.Subjects)
		return concern(cluster.Warning, cluster.CauseIncomplete, summary, last.Missed[0], last.Finished, show(again))
	case cron.NeverFires(r.ID, r.Schedule):
		return concern(cluster.Warning, cluster.CauseOverdue, "its schedule never fires, because no such date exists", "", r.Rescheduled, show("Correct the day or month, or remove the schedule"))
	case overdue && r.ReadOnly:
		return concern(cluster.Warning, cluster.CauseOverdue, "its backups are overdue, because it is read-only", "", r.Succeeded, show("Take it over, or remove its schedule"))
	case r.ReadOnly && r.Schedule != "" && r.Parent == "":
		return concern(cluster.Warning, cluster.CauseBlocked, "it gets no backups, because it is read-only", "", time.Time{}, show("If no other cluster writes to it, take it over; or remove its schedule"))
	case overdue:
		return concern(cluster.Warning, cluster.CauseOverdue, "its backups are overdue", cmp.Or(r.Run.Reason, r.Reason), r.Succeeded, show(again))
	case r.Reason != "":
		return concern(cluster.Warning, cluster.CauseFailed, "its maintenance fails", r.Reason, time.Time{}, show("Check its server and credentials"))
	case r.Run.Unfinished() && r.Run.Reason != "":
		return concern(cluster.Warning, cluster.CauseBlocked, "its run is blocked", r.Run.Reason, r.Run.Waiting, show("Remove the obstacle"))
	}
	return nil
}

// RestoreSuperseded is the reason of a failed restore that must not be repeated.
const RestoreSuperseded = "a later restore has replaced it, or its targets were deleted"

// Restore decides about a restore.
func Restore(r cluster.Restore) *cluster.Concern {
	if r.State != cluster.CopyFailed || r.Reason == RestoreSuperseded {
		return nil
	}
	severity, summary := cluster.Error, "the restore from "+r.From+" has failed, and its target waits for a retry"
	if !r.Finished.IsZero() {
		severity, summary = cluster.Warning, "the restore from "+r.From+" has failed"
	}
	return concern(severity, cluster.CauseRestore, summary, r.Reason, r.Finished, step("Remove the cause, and retry", "show", "restore", r.ID))
}

// Snapshot decides about a snapshot.
func Snapshot(s cluster.Snapshot) *cluster.Concern {
	next := step("Take another snapshot, and delete this one", "show", "snapshot", s.Name)
	switch s.State {
	case cluster.CopyFailed:
		return concern(cluster.Warning, cluster.CauseFailed, "it has failed", s.Reason, s.Created, next)
	case cluster.CopyLost:
		next.Advice = "It is usable again if its node returns; delete it only if that node is gone for good"
		return concern(cluster.Warning, cluster.CauseLost, "it is lost", s.Reason, time.Time{}, next)
	}
	return nil
}

// moveConcernFor is how long a failed move needs attention.
const moveConcernFor = time.Hour

// Move decides about a move. repeated says that its subject has had a later one.
func Move(m cluster.Move, repeated bool, now time.Time) *cluster.Concern {
	if m.Phase != cluster.MoveFailed || repeated || now.Sub(m.Finished) >= moveConcernFor {
		return nil
	}
	return concern(cluster.Warning, cluster.CauseFailed, "it has failed", m.Reason, m.Finished, step("Remove the cause, and repeat the move", "show", "move", m.ID))
}
