// Package move takes instances, volumes and snapshots to another node with their data. [Begin] and
// [Cancel] are the use cases, and [Run] is the loop. Start reading at plan.
//
// An attempt is a sequence of tasks (task.MoveStep) around one transaction, the commit:
//
//	Expect → Begin → Copy → Finish → commit → Install → Drop → Forget
//	└── on failure: Release, Discard ──┘
//
// A conversion ([Convert]) takes a volume to another storage. One node is its source and target,
// so it has no Expect, Discard or Forget.
//
// # What is guaranteed
//
//   - The store names the only node that may run an instance. The source is released only after the
//     store has ruled the commit out, and the target gets no command before Install has succeeded.
//   - A whole copy always exists: the source drops its own only after Install has succeeded.
//   - A move locks nothing while it copies. If a user changes a resource, the attempt is undone.
//   - Every step can be repeated or undone from the move's row alone, so a new leader continues.
package move

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Request asks for the move of one instance, volume or snapshot, given by id.
type Request struct {
	Instance, Volume, Snapshot string

	To         string // id of a node; empty chooses one
	Options    cluster.MoveOptions
	Evacuation bool
}

func (r Request) subject() string { return r.Instance + r.Volume + r.Snapshot }

func (r Request) validate() error {
	var problems cluster.Problems
	one := cmp.Or(r.Instance, r.Volume, r.Snapshot)
	problems.AddIf(one == "" || one != r.subject(), "instance", "name one instance, volume or snapshot")
	problems.AddIf(r.Options.MaxPause < 0, "max_pause", "must not be negative")
	problems.AddIf(r.Options.Bandwidth < 0, "bandwidth", "must not be negative")
	return problems.Err()
}

// Begin records a move. It returns ErrNoCapacity if no node, or not the named one, has room, and
// ErrConflict if something else prevents the move. If no node suits, the cause is CauseNoNode.
func Begin(tx store.Tx, overcommit cluster.Overcommit, r Request) (cluster.Move, error) {
	m, err := Preview(tx, overcommit, r)
	if err != nil {
		return cluster.Move{}, err
	}
	m.ID, m.Created = uuid.NewString(), time.Now().UTC()
	return m, state.Moves.Add(tx, m) // it writes the tenant's usage, so concurrent moves conflict
}

// Check returns the error that [Begin] would return.
func Check(r store.Reader, overcommit cluster.Overcommit, request Request) error {
	_, err := Preview(r, overcommit, request)
	return err
}

// Preview returns the move that [Begin] would record, without an id.
func Preview(r store.Reader, overcommit cluster.Overcommit, request Request) (m cluster.Move, err error) {
	if err := request.validate(); err != nil {
		return m, err
	}
	if state.Restored(r) {
		return m, errUnsettled
	}
	c, err := gather(r, request.subject(), "")
	if err == nil {
		err = c.checkRunsOnce()
	}
	if err == nil {
		err = checkSource(r, c.from)
	}
	if err != nil {
		return m, err
	}
	m = cluster.Move{
		Tenant:     c.tenant,
		Subject:    request.subject(),
		Name:       c.name,
		From:       c.from,
		To:         request.To,
		Chosen:     request.To == "",
		Options:    request.Options,
		Evacuation: request.Evacuation,
		Phase:      cluster.MovePending,
	}
	m.Options.MaxPause = cmp.Or(m.Options.MaxPause, cluster.DefaultMovePause)
	c.list(&m)
	if m.To, err = newTargets(r, overcommit, c, m.ID).resolve(m); err != nil {
		return m, err
	}
	if m.Reason = c.obstacle(r).reason; sending(r, m) >= movesPerNode {
		m.Reason = "waiting for other moves from node " + nodeName(r, m.From)
	}
	return m, nil
}

var errUnsettled = state.Conflictf("the store was restored from a backup, and may not know where data is; run `ciao store settle` first")

// sending counts the moves that hold or await one of the slots that a new move needs.
func sending(r store.Reader, next cluster.Move) (count int) {
	for m := range state.UnfinishedMoves(r) {
		if queueOf(m) == queueOf(next) && m.Phase != cluster.MoveCommitted {
			count++
		}
	}
	return count
}

// Cancel stops a move. Its instances stay on the source, and resume if they were stopped for it.
// It returns ErrConflict once the move is committed or has failed.
func Cancel(tx store.Tx, id string) (cluster.Move, error) {
	m, err := state.Moves.Find(tx, state.Operator, id)
	switch {
	case err != nil:
		return m, err
	case m.Converts() && (m.Phase == cluster.MoveCommitted || m.Phase == cluster.MoveDone):
		return m, state.Conflictf("%s is already in storage %s; to take it back, move it again", m.Name, m.Storage)
	case m.Phase == cluster.MoveCommitted, m.Phase == cluster.MoveDone:
		return m, state.Conflictf("%s already belongs to node %s; to take it back, move it to node %s", m.Name, nodeName(tx, m.To), nodeName(tx, m.From))
	case m.Phase == cluster.MoveFailed:
		return m, state.Conflictf("the move of %s has already failed: %s", m.Name, m.Reason)
	case m.Phase == cluster.MoveCancelled:
		return m, nil
	}
	if m.Cancelling = true; m.Attempt == "" {
		err = end(tx, &m)
		return m, err
	}
	return m, state.Moves.Put(tx, m)
}

// end records the outcome of a move. Unless it is committed or cancelled, m.Reason says why it has
// failed. That may describe nodes, so only the operator's event has it.
func end(tx store.Tx, m *cluster.Move) error {
	route := fmt.Sprintf("from node %s to node %s", nodeName(tx, m.From), nodeName(tx, m.To))
	if m.Converts() {
		route = "to storage " + string(m.Storage)
	}
	event := cluster.Event{Severity: cluster.Info, Node: m.From}
	switch {
	case m.Phase == cluster.MoveCommitted:
		m.Phase, m.Reason, m.Cause = cluster.MoveDone, "", ""
		event.Reason, event.Message = "MoveDone", fmt.Sprintf("The move of %s %s is done.", m.Name, route)
	case m.Cancelling:
		m.Phase, m.Reason, m.Cause = cluster.MoveCancelled, "", ""
		event.Reason, event.Message = "MoveCancelled", fmt.Sprintf("The move of %s %s was cancelled.", m.Name, route)
	default:
		m.Phase, event.Severity = cluster.MoveFailed, cluster.Warning
		event.Reason, event.Message = "MoveFailed", fmt.Sprintf("The move of %s %s has failed: %s", m.Name, route, m.Reason)
	}
	m.Progress, m.Left, m.Finished = cluster.CopyProgress{}, 0, time.Now().UTC()
	return errors.Join(state.Moves.Put(tx, *m), state.PutEvent(tx, event))
}

// blame records why a move or its attempt has failed.
func blame(m *cluster.Move, err error) {
	m.Reason, m.Cause = state.Clip(err.Error()), cluster.Cause(state.Clip(string(cluster.CauseOf(err))))
	if m.Cause == "" && errors.Is(err, cluster.ErrNoCapacity) {
		m.Cause = cluster.CauseFull
	}
	m.Progress, m.Left = cluster.CopyProgress{}, 0
}

// tell stores an event for the move's tenant.
func tell(tx store.Tx, m cluster.Move, severity cluster.Severity, reason, message string) error {
	event := cluster.Event{Severity: severity, Tenant: m.Tenant, Node: m.To, Reason: reason, Message: message}
	if i, found := state.PeekInstance(tx, m.Subject); found {
		event.Instance, event.Service, event.Node = i.ID, i.Service, i.Node
	}
	return state.PutEvent(tx, event)
}

func nodeName(r store.Reader, id string) string {
	n, _ := state.Nodes.Get(r, id)
	n.ID = id
	return state.NodeName(n)
}
