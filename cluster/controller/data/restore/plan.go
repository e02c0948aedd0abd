package restore

import (
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/attention"
)

// situation is the input of plan for one unfinished restore.
type situation struct {
	restore cluster.Restore    // without the targets that are gone
	volumes []cluster.Volume   // its targets
	users   []cluster.Instance // that use a target, and those in Resume
	before  *cluster.Snapshot  // that keeps the replaced data; nil if there is none
	// stranded are the ids of the pending users that a lost volume ties to its node.
	stranded []string
}

type action int

const (
	wait    action = iota // for reason
	stop                  // the running instances that use the data
	resume                // the stopped instances; they start once the data is restored
	begin                 // no instance can write to the data any more
	place                 // choose a node, and tie the targets to it
	run                   // the task
	fail                  // for reason
	abandon               // no target is left
)

type step struct {
	action    action
	reason    string
	instances []string
}

// plan decides the next step of a restore. It is pure.
func plan(s situation) step {
	r := s.restore
	if next, due := s.quiesce(); due {
		return next
	}
	switch {
	case len(r.Parts) == 0:
		return step{action: abandon, reason: attention.RestoreSuperseded}
	case r.State == cluster.CopyFailed:
		return step{reason: r.Reason}
	}
	for _, v := range s.volumes {
		if v.State == cluster.VolumeLost {
			return step{action: fail, reason: fmt.Sprintf("volume %s is lost: %s", state.VolumeName(v), v.Reason)}
		}
	}
	switch before := s.before; {
	case r.State == cluster.CopyPending:
		return step{action: begin}
	case before == nil, before.State == cluster.CopyReady:
	case before.State == cluster.CopyPending, before.State == cluster.CopyRunning:
		return step{reason: "keeping the present data as snapshot " + before.Name}
	default:
		return step{action: fail, reason: "cannot keep the present data as a snapshot (remove the cause and try again; --discard erases that data for good): " + before.Reason}
	}
	for _, i := range s.users {
		if s.awaits(i) {
			return step{reason: fmt.Sprintf("waiting for a node for instance %s%s", i.Name, detail(i.Reason))}
		}
	}
	if r.Node == "" || slices.ContainsFunc(s.volumes, func(v cluster.Volume) bool { return !v.Shared() && v.Node == "" }) {
		return step{action: place}
	}
	return step{action: run}
}

// quiesce returns the next step until no instance can write to the targets, and every instance that
// it stopped has the desired state active again.
func (s situation) quiesce() (next step, due bool) {
	r := s.restore
	var running, stopped []string
	for _, id := range r.Resume {
		at := slices.IndexFunc(s.users, func(i cluster.Instance) bool { return i.ID == id })
		if at < 0 || state.Ended(s.users[at].State) || s.users[at].Desired != cluster.WantStopped {
			stopped = append(stopped, id)
		}
	}
	for _, i := range s.users {
		awaited := slices.Contains(r.Resume, i.ID)
		switch {
		case !awaited && (r.State != cluster.CopyPending || len(r.Parts) == 0):
		case i.Desired == cluster.WantActive && (i.State == cluster.Starting || i.State == cluster.Active):
			running = append(running, i.ID) // its node has restarted it by itself
		case awaited || mayWrite(i):
			next, due = step{reason: fmt.Sprintf("waiting for instance %s to stop%s", i.Name, detail(i.Reason))}, true
		}
	}
	switch {
	case len(stopped) > 0:
		return step{action: resume, instances: stopped}, true
	case len(running) > 0:
		return step{action: stop, instances: running}, true
	}
	return next, due
}

// mayWrite reports whether an instance may be running. A scheduled instance whose desired state is
// active has not been sent a start, because the rollback stopped all that were scheduled when it
// began.
func mayWrite(i cluster.Instance) bool {
	waits := i.State == cluster.Scheduled && i.Desired == cluster.WantActive
	return i.Node != "" && !state.Ended(i.State) && !waits
}

// awaits reports whether the restore depends on where an instance is about to be placed.
func (s situation) awaits(i cluster.Instance) bool {
	if i.State != cluster.Pending || i.Desired != cluster.WantActive {
		return false
	}
	unplaced := slices.ContainsFunc(s.volumes, func(v cluster.Volume) bool { return !v.Shared() && v.Node == "" })
	return (i.ID == s.restore.Instance || unplaced) && !slices.Contains(s.stranded, i.ID)
}

func detail(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}
