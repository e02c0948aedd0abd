// Package evacuation empties the nodes that are evacuated with their data. Its loop begins moves:
// first of the instances that state.MovesWithData names, then of detached volumes, and then of
// snapshots. Other instances leave as in any evacuation.
//
// It keeps no state but the rows of the node and of its moves. The loop and [StatusOf] share one
// pure plan, so what is listed as staying is exactly what the loop will not move now. A move of a
// service's instance runs only while it has its service.Turn, and is withdrawn if it loses that
// before its last pass.
package evacuation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	// maxMoves bounds a node's unfinished moves. A longer queue would choose targets long before it
	// needs them, and make services wait.
	maxMoves = 4

	// The pause after a failed move doubles with each failure, because a retry copies everything
	// again and may stop the instance.
	firstBackoff   = 5 * time.Minute
	longestBackoff = time.Hour

	// patience is how long a refusal counts as transient while an item is changing state.
	patience = 5 * time.Minute
)

// stage orders the items on a node. Snapshots are last, because most move with their originals.
type stage int

const (
	instances stage = iota
	volumes
	snapshots
)

// item is what one move of an evacuation takes: a group of instances, a volume or a snapshot.
type item struct {
	stage    stage
	request  move.Request
	ids      []string       // of the instances, or of the volume or snapshot
	members  []cluster.Stay // for each id, without a reason
	volumes  []string       // ids of the instances' volumes
	original []string       // of a snapshot: the ids of its instance and volumes

	restartable bool // its instances lose no data by a restart on another node

	move     *cluster.Move  // unfinished
	failures []cluster.Move // failed or cancelled by an operator since the request, oldest first
	refusal  error          // of a new move
	changing time.Time      // since when it is in a transitional state; zero if it is not
	turn     service.Turn
}

// situation is all that the next steps of an evacuation depend on.
type situation struct {
	ready bool           // the node is connected, and takes nothing new
	items []item         // in order of stages
	moves []cluster.Move // the unfinished ones from and to the node
	now   time.Time
}

// decision is what to do next, and what to tell the operator.
type decision struct {
	begin    []item   // in order of preference
	room     int      // how many of them may begin
	withdraw []string // ids of moves
	restart  []string // ids of instances that leave as without data
	due      time.Time

	staying   []cluster.Stay
	remaining cluster.Remaining
}

// plan decides the next steps of an evacuation. It is pure.
func plan(s situation) (d decision) {
	d.room = maxMoves - len(s.moves)
	stays, counted, current := map[string]string{}, map[string]bool{}, snapshots
	for _, c := range s.items {
		reason, cause, until := c.obstacle(s.now, stays)
		if until.After(s.now) && (d.due.IsZero() || until.Before(d.due)) {
			d.due = until
		}
		switch {
		case c.move != nil:
			counted[c.move.ID], current = true, min(current, c.stage)
			if c.move.Phase == cluster.MovePending {
				d.noteWait(c, c.move.Reason)
			}
			if early := c.move.Phase == cluster.MovePending || c.move.Phase == cluster.MoveCopying; early && c.turn.Obstacle != "" && ours(*c.move) {
				d.withdraw = append(d.withdraw, c.move.ID)
			}
		case cause == cluster.CauseNotLive && c.restartable:
			d.restart = append(d.restart, c.ids...)
		case reason != "":
			for _, stay := range c.members {
				stay.Reason, stay.Cause = reason, cause
				d.staying = append(d.staying, stay)
			}
			for _, id := range slices.Concat(c.ids, c.volumes) {
				stays[id] = c.name()
			}
			continue
		case c.refusal == nil && c.turn.Obstacle == "" && c.stage <= current && !s.awaitsOriginal(c) && s.ready:
			d.begin, current = append(d.begin, c), c.stage
		default:
			d.noteWait(c, cmp.Or(c.turn.Obstacle, c.refusalReason()))
		}
		d.remaining.Items += len(c.ids)
	}
	for _, m := range s.moves {
		if !counted[m.ID] { // it is committed, or comes to the node
			d.remaining.Items++
		}
		d.remaining.Moving = append(d.remaining.Moving, m.Name)
		d.remaining.Done += m.Progress.Done
		d.remaining.Total += m.Progress.Total
	}
	return d
}

// noteWait records why an item waits, if it is the first that has a reason.
func (d *decision) noteWait(c item, reason string) {
	if d.remaining.Waiting == "" && reason != "" {
		d.remaining.Waiting = c.name() + ": " + reason
	}
}

// ours reports whether the evacuation has begun a move, and may still withdraw it.
func ours(m cluster.Move) bool {
	return m.Evacuation && !m.Withdrawn && !m.Cancelling && !m.Phase.Ended() && m.Phase != cluster.MoveCommitted
}

// awaitsOriginal reports whether a snapshot's instance or volume has yet to move.
func (s situation) awaitsOriginal(snapshot item) bool {
	return len(snapshot.original) > 0 && slices.ContainsFunc(s.items, func(c item) bool {
		return slices.ContainsFunc(snapshot.original, func(id string) bool { return slices.Contains(c.ids, id) || slices.Contains(c.volumes, id) })
	})
}

func (c item) name() string { return cmp.Or(c.members[0].Noun, "instance") + " " + c.members[0].Name }

// refusalReason is the text of the refusal, if any, without its class.
func (c item) refusalReason() string {
	if c.refusal == nil {
		return ""
	}
	return strings.TrimPrefix(c.refusal.Error(), cluster.ErrConflict.Error()+": ")
}

// obstacle says why an item stays; the reason is empty if it moves or only waits. until is when
// that changes by itself. stays has the names of the earlier items that stay, by id.
func (c item) obstacle(now time.Time, stays map[string]string) (reason string, cause cluster.Cause, until time.Time) {
	for _, id := range c.original {
		if name, found := stays[id]; found {
			return "it stays with " + name + ", so that a rollback keeps working", cluster.CauseUnmovable, until
		}
	}
	if reason, cause, until = c.failure(now); cause != "" {
		return reason, cause, until
	}
	switch settled := c.changing.Add(patience); {
	case c.refusal != nil && now.Before(settled):
		return "", "", settled
	case c.refusal != nil:
		return c.refusalReason(), cluster.CauseUnmovable, time.Time{}
	case !c.turn.Overdue.IsZero() && !now.Before(c.turn.Overdue):
		return c.turn.Obstacle, cluster.CauseUnmovable, time.Time{}
	}
	return "", "", c.turn.Overdue
}

// failure returns the obstacle that results from an item's last failed or cancelled move.
func (c item) failure(now time.Time) (reason string, cause cluster.Cause, until time.Time) {
	if len(c.failures) == 0 {
		return "", "", until
	}
	last := c.failures[len(c.failures)-1]
	until = last.Finished.Add(wait.Backoff(firstBackoff, longestBackoff, len(c.failures)-1))
	switch notLive := last.Cause == cluster.CauseNotLive; {
	case last.Phase == cluster.MoveCancelled:
		return "an operator has cancelled its move", cluster.CauseUnmovable, time.Time{}
	case notLive && c.restartable:
		return last.Reason, cluster.CauseNotLive, time.Time{}
	case !now.Before(until):
		return "", "", time.Time{}
	case notLive:
		const format = "it cannot migrate live (%s); `ciao move %s --restart` moves it with a restart"
		return fmt.Sprintf(format, last.Reason, c.members[0].Name), cluster.CauseNotLive, until
	}
	const format = "its move has failed: %s; it is retried at %s if the node is still evacuated"
	return fmt.Sprintf(format, last.Reason, until.UTC().Format(time.RFC3339)), cluster.CauseUnmovable, until
}
