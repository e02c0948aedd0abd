package reconciler

import (
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// The Delete command kills an instance. If the instance writes to a volume that outlives it, the
// controller sends Stop first, so that buffered data is flushed. The instance stays in the deleting
// state during both commands (ADR 118).

// stopsFirst reports whether an instance is being deleted, and must be stopped before that.
func stopsFirst(view store.Reader, i cluster.Instance) bool {
	return i.State == cluster.Deleting && i.Bound && !i.Purge &&
		slices.ContainsFunc(state.MountsOf(view, i.ID), func(m state.Mount) bool { return !m.Place.ReadOnly && !m.Volume.Ephemeral })
}

// shutdown is the progress of that Stop. After a restart, the controller repeats the command.
type shutdown struct {
	over     bool
	deadline time.Time // for a stop that hangs; zero until the node has begun it
}

// stopOrDelete tells the node of a deleted instance what to do next.
func (d decider) stopOrDelete() decision {
	switch s := d.m.shutdown; {
	case !d.s.stopsFirst || s.over:
	case s.deadline.IsZero():
		return d.tell(stop, "stop")
	case d.now.Before(s.deadline):
		return d.tell(stop, "stop").before(s.deadline)
	}
	return d.tell(withdraw, "delete it")
}

// shuttingDown reports whether an instance must be stopped before its deletion, and Delete has not
// been sent yet. Delete is needed even if the node reports the instance as gone, because the node
// may still hold data that was restored for it.
func (r *Reconciler) shuttingDown(view store.Reader, i cluster.Instance) bool {
	return stopsFirst(view, i) && r.memory(i.ID).last.action != withdraw
}

// shutdownReport records the progress of the stop from a node's report.
func (r *Reconciler) shutdownReport(node string, report payload.InstanceReport, grace cluster.Duration, came time.Time) {
	switch s := &r.memory(report.Instance).shutdown; {
	case state.Ended(report.State), report.State == cluster.Deleting, report.State == cluster.Gone:
		s.over = true
	case report.State == cluster.Stopping && s.deadline.IsZero():
		s.deadline = came.Add(time.Duration(grace) + r.timing.Poll)
	}
	r.answered(node, report, came)
	r.wake(report.Instance)
}
