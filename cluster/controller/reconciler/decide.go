package reconciler

import (
	"cmp"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/ssntp"
)

// action is what an instance needs next.
type action int

const (
	rest     action = iota // nothing to do, or not before wake
	place                  // ask the scheduler for a node
	start                  // tell its node to start it
	stop                   // tell its node to stop it
	withdraw               // tell its node to delete all it has of it
	forget                 // no node holds it: remove it from the store
	inquire                // ask its node for its inventory
	// the same, because the node has been silent about a command for too long
	question
	mark    // record a state or a reason
	revive  // start an ended CNCI again
	drained // record that a departing instance gets no new connections
)

// operands are those of the actions that are commands.
var operands = map[action]ssntp.Operand{
	place: ssntp.Place, start: ssntp.Start, stop: ssntp.Stop, withdraw: ssntp.Delete, inquire: ssntp.RequestInventory, question: ssntp.RequestInventory,
}

// decision is an action with its details.
type decision struct {
	action action
	state  cluster.State // of mark
	reason string        // of mark
	cause  cluster.Cause // of mark
	wake   time.Time     // of rest: when to decide again; zero: when something changes
}

// memory is what is remembered of an instance beside the store. Losing it costs time, and nothing
// else.
type memory struct {
	tenant    string // its queue in the agenda; empty for CNCIs, which have their own
	last      command
	waiting   time.Time // when it began to want a node
	isolated  time.Time // when it began to wait for its network
	unrouting time.Time // when it began to wait for the ingress to drop it
	refusal   string    // why it was not placed, by the latest answer
	summary   string    // refusal without the error of a node, which may quote the workload
	refusedAt time.Time
	permanent bool     // no node could ever take it
	avoid     []string // nodes that refused it
	stays     bool     // it stays on a node that is being evacuated
	revivals  int      // starts of a CNCI since it was last active
	flaps     flaps
	shutdown  shutdown
}

// surroundings are what the next step of an instance depends on beside the instance itself.
type surroundings struct {
	linked      bool          // the scheduler can be reached
	behind      time.Duration // messages of this last time may not be handled yet
	lost        time.Time     // when its node was lost; zero: it is connected
	unreachable bool          // its node is not connected, so commands would be lost
	engineDown  bool          // its node does not know its state
	asked       time.Time     // when its node was last asked for its inventory
	asks        int           // questions in a row without an answer
	leaving     bool          // its node is being evacuated and takes nothing new
	succeeded   bool          // its replacement is active
	stays       bool          // it has local data, or no other node suits it
	stopsFirst  bool          // before it is deleted
	refused     int           // instances of its tenant that have found no node
	company     company       // the others that it must share a node with
	ready       bool          // its subnet's CNCI serves it and its node
	obstacle    string        // why it is not ready
	tooOld      string        // why its node's version cannot start it
	restoring   string        // why its data is not ready
	arriving    bool          // a move has yet to install one of its volumes
	apart       separation    // from the sharers of its volumes
	settling    time.Time     // nothing may be placed or started before
	drained     time.Time     // it may get its service's connections until then
}

// decide says what an instance needs next. It is pure. When it rests, it says until when.
func decide(i cluster.Instance, m memory, s surroundings, t Timing, now time.Time) decision {
	d := decider{i, m, s, t, now}
	if s.succeeded && i.State == cluster.Pending && i.Node == "" {
		return decision{} // its node was lost, and its replacement is about to take over
	}
	if s.engineDown && i.State == cluster.Missing {
		return decision{}
	}
	if s.engineDown && !state.Ended(i.State) && i.State.May(cluster.Missing) {
		return decision{action: mark, state: cluster.Missing, cause: cluster.CauseEngine, reason: fmt.Sprintf("the engine of node %s does not answer", i.Node)}
	}
	if i.Arriving != "" && i.State != cluster.Missing {
		return d.arriving()
	}
	if s.leaving && !s.stays {
		if next, leaves := d.leave(); leaves {
			return next
		}
	}
	switch i.State {
	case cluster.Pending:
		return d.pending()
	case cluster.Scheduled:
		return d.scheduled()
	case cluster.Starting:
		return d.running(d.start())
	case cluster.Active:
		return d.running(d.active())
	case cluster.Stopping:
		return d.bound(d.tell(stop, "stop"))
	case cluster.Missing:
		return d.command(inquire, d.t.Answer, "report its instances")
	case cluster.Deleting:
		return d.deleting()
	case cluster.Failed, cluster.Exited:
		return d.ended()
	}
	return decision{}
}

type decider struct {
	i   cluster.Instance
	m   memory
	s   surroundings
	t   Timing
	now time.Time
}

func (d decider) mark(state cluster.State, reason string) decision {
	return decision{action: mark, state: state, reason: reason}
}

// pending is for instances without a node. One that still names a node was refused there, and must
// be deleted there before it goes elsewhere.
func (d decider) pending() decision {
	switch queued := d.now.Sub(d.m.waiting); {
	case d.i.Node != "":
		return d.bound(d.tell(withdraw, "give it up"))
	case d.i.Desired == cluster.WantStopped:
		return d.mark(cluster.Stopped, "")
	case d.s.company.early:
		return decision{wake: d.now.Add(groupPoll)}
	case d.s.company.awaits != "" && d.i.Reason != d.s.company.awaits:
		return d.mark(cluster.Pending, d.s.company.awaits)
	case d.s.company.awaits != "" && d.s.company.Sharing != "": // services change such a group, too
		return decision{wake: d.now.Add(d.t.PlaceAgain)}
	case d.s.company.awaits != "":
		return decision{}
	case !d.i.Displaced && (d.m.permanent || d.m.refusal != "" && queued >= d.t.Queue):
		return d.mark(cluster.Failed, d.m.refusal)
	case d.m.refusal != "" && d.i.Reason != d.m.refusal:
		return d.mark(cluster.Pending, d.m.refusal)
	}
	if d.now.Before(d.s.settling) {
		return decision{wake: d.s.settling}
	}
	pause := d.t.PlaceAgain * time.Duration(1+d.s.refused/refusedPerPause)
	if again := d.m.refusedAt.Add(pause); d.m.refusal != "" && d.now.Before(again) {
		if d.i.Displaced {
			return decision{wake: again}
		}
		return decision{wake: again}.before(d.m.waiting.Add(d.t.Queue))
	}
	return d.command(place, d.t.Answer, "place it")
}

// scheduled is for instances that have a node and wait for their network. The user is told what
// they wait for once it takes longer than an answer, and they fail when it takes too long,
// unless they are displaced.
func (d decider) scheduled() decision {
	if d.s.ready || d.s.tooOld != "" || d.s.restoring != "" || d.i.Desired == cluster.WantStopped || d.m.last.action == start && d.m.last.generation == d.i.Generation {
		return d.running(d.start())
	}
	until := d.m.isolated.Add(d.t.Network)
	if d.i.Displaced {
		until = noTime
	} else if !d.now.Before(until) && d.s.linked {
		return d.mark(cluster.Failed, d.s.obstacle)
	}
	told := d.m.isolated.Add(d.t.Answer)
	switch {
	case d.s.obstacle == "" || d.i.Reason == d.s.obstacle || !d.s.linked:
		return d.running(decision{wake: until})
	case d.now.Before(told):
		return d.running(decision{wake: until}.before(told))
	}
	return d.running(d.mark(d.i.State, d.s.obstacle))
}

// start tells the node to start the instance. After a restore it waits until other nodes could have
// reported the instance as theirs. It waits for the upgrade of a node that is too old, and for data
// that is being restored.
func (d decider) start() decision {
	if why := cmp.Or(d.s.tooOld, d.s.restoring); why != "" {
		if d.i.State == cluster.Scheduled && d.i.Reason != why {
			return d.mark(d.i.State, why)
		}
		if d.i.LeftData != nil { // the remedy changes as the data of a lost node returns and expires
			return decision{wake: d.now.Add(d.t.Poll)}
		}
		return decision{}
	}
	if d.s.arriving {
		return decision{wake: d.now.Add(d.t.PlaceAgain)}
	}
	if d.now.Before(d.s.settling) {
		return decision{wake: d.s.settling}
	}
	if d.s.apart.reason != "" {
		return d.rejoin()
	}
	return d.tell(start, "start")
}

// running is for instances that should be active. It returns next, unless the instance should stop
// or its node is missing.
func (d decider) running(next decision) decision {
	if d.i.Desired == cluster.WantStopped {
		return d.mark(cluster.Stopping, "")
	}
	return d.bound(next)
}

// bound is for instances that are on a node. It returns next, unless that node is missing.
func (d decider) bound(next decision) decision {
	if d.s.lost.IsZero() || !d.s.linked {
		return next
	}
	until := d.s.lost.Add(d.t.NodeGrace)
	switch {
	case d.now.Before(until):
		return next.before(until)
	case d.i.State.May(cluster.Missing):
		return d.mark(cluster.Missing, fmt.Sprintf("node %s has been unreachable since %s", d.i.Node, d.s.lost.UTC().Format(time.RFC3339)))
	case d.i.State == cluster.Pending && d.s.unreachable && !state.PastGrace(d.i):
		return d.mark(cluster.Pending, state.AwaitsNode(d.i))
	}
	return next
}

// leave moves an instance off a node that is being evacuated. What runs is stopped first, and then
// deleted there. If leaves is false, the instance leaves by the next step of its state.
func (d decider) leave() (next decision, leaves bool) {
	reason := fmt.Sprintf("node %s is being evacuated", d.i.Node)
	wanted := d.i.Desired == cluster.WantActive
	switch d.i.State {
	case cluster.Scheduled, cluster.Starting:
		if d.i.Spec.OnExit == cluster.RunOnce { // it may have started already
			return d.mark(cluster.Stopping, reason), wanted
		}
		return d.mark(cluster.Pending, reason), wanted
	case cluster.Active:
		return d.mark(cluster.Stopping, reason), wanted && !state.StartsFirst(d.i) && !d.i.MovedByService()
	case cluster.Stopped, cluster.Exited, cluster.Failed:
		return d.tell(withdraw, "give it up"), d.i.Node != ""
	}
	return decision{}, false
}

// before ends a rest at t at the latest.
func (d decision) before(t time.Time) decision {
	if d.action == rest && (d.wake.IsZero() || t.Before(d.wake)) {
		d.wake = t
	}
	return d
}

func (d decider) deleting() decision {
	if d.i.Node == "" {
		return decision{action: forget}
	}
	next := d.stopOrDelete()
	if d.s.lost.IsZero() || !d.s.linked {
		return next
	}
	reason := state.AwaitsNode(d.i)
	switch until := d.s.lost.Add(d.t.NodeGrace); {
	case d.now.Before(until):
		return next.before(until)
	case d.i.Reason != reason:
		return d.mark(cluster.Deleting, reason)
	case next.action == mark: // the two reasons would keep replacing each other
		return decision{}
	}
	return next
}

// ended leaves instances as they are, but starts CNCIs again, because their subnets need them.
func (d decider) ended() decision {
	if !d.i.IsCNCI() || d.i.Desired != cluster.WantActive {
		return decision{}
	}
	pause := wait.Backoff(d.t.CNCIRestart, 16*d.t.CNCIRestart, d.m.revivals)
	left := d.i.Changed.Add(pause).Sub(d.now)
	if left <= 0 || left > pause { // more is left after the clock was set back
		return decision{action: revive}
	}
	// a duration, because the wall clock may be set meanwhile
	return decision{wake: d.now.Add(left)}
}
