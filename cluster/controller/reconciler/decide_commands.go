package reconciler

import (
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// This file decides when a command is sent, awaited and repeated.

// command is the latest one that was sent for an instance.
type command struct {
	action     action
	generation uint64
	node       string
	sent       time.Time
	tries      int
	heard      time.Time // when its node last reacted to it; zero: never
	lost       bool      // its node did not have it when asked
}

// reached reports whether a node that sends this report must have received the command.
func (c command) reached(report payload.InstanceReport) bool {
	if report.Generation < c.generation {
		return false
	}
	switch c.action {
	case start:
		return report.State != cluster.Gone
	case stop:
		return report.State != cluster.Scheduled && report.State != cluster.Starting && report.State != cluster.Active
	case withdraw:
		return report.State == cluster.Deleting
	}
	return true
}

const unansweredTries = 3

// command sends a command, or waits until it is time to repeat it.
func (d decider) command(a action, interval time.Duration, what string) decision {
	if !d.s.linked || d.s.unreachable {
		return decision{}
	}
	last := d.m.last
	if last.action != a || last.generation != d.i.Generation || last.node != d.i.Node {
		return decision{action: a}
	}
	if due := last.sent.Add(interval * time.Duration(min(last.tries, 6))); d.now.Add(-d.s.behind).Before(due) {
		return decision{wake: due}
	}
	if last.tries >= unansweredTries && a != place && d.i.State != cluster.Starting {
		reason := fmt.Sprintf("node %s has not answered the command to %s; retrying", d.i.Node, what)
		if d.i.Reason != reason {
			return d.mark(d.i.State, reason)
		}
	}
	return decision{action: a}
}

// tell sends a command to the instance's node. It resends only after learning that the node never
// received it. A backend is stopped or deleted only when it is drained.
func (d decider) tell(a action, what string) decision {
	if drained := d.drainedAt(); a != start && d.now.Before(drained) {
		return decision{wake: drained}
	}
	last := d.m.last
	if last.action != a || last.generation != d.i.Generation || last.node != d.i.Node || last.sent.IsZero() || last.lost {
		return d.command(a, d.t.Answer, what)
	}
	return d.await(last, what)
}

// await waits for the answer to a command. Frames between controller and node keep their order, and
// are lost only when a process ends, which is noticed. So a silent node is busy, and sending it
// everything again would make that worse. Instead it is asked once for all its instances: its
// inventory shows which commands it has.
func (d decider) await(last command, what string) decision {
	// early enough to resend a lost command by the time its answer is overdue
	since, interval := last.sent, d.t.Answer*4/5
	if last.heard.After(since) {
		since = last.heard
	}
	if d.i.State == cluster.Starting || !last.heard.IsZero() {
		interval = d.patience(last.action)
	}
	due := since.Add(interval)
	if again := d.s.asked.Add(d.t.Answer * time.Duration(min(max(d.s.asks-1, 1), 6))); d.s.asks > 0 && again.After(due) {
		due = again
	}
	reason := fmt.Sprintf("node %s has not answered the command to %s; still retrying", d.i.Node, what)
	switch {
	case !d.s.linked, d.s.unreachable:
		return decision{}
	case d.now.Add(-d.s.behind).Before(due):
		return decision{wake: due}
	case d.s.asks >= unansweredTries && d.i.State != cluster.Starting && d.i.Reason != reason:
		return d.mark(d.i.State, reason)
	}
	return decision{action: question}
}

// patience is how long a node may work on a command before it is asked about it.
func (d decider) patience(a action) time.Duration {
	if a == stop {
		return d.t.Answer + time.Duration(d.i.StopGrace())
	}
	return d.t.Poll
}
