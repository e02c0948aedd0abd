package usecase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/grant"
	"github.com/ciaocloud/ciao/cluster/controller/ha/members"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/evacuation"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/lostnode"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// EvacuateNode empties a node and keeps it empty until RestoreNode. The call only records that.
// Running instances are stopped and started on other nodes: they keep id, name and addresses, and
// lose their root file systems. Instances with local data (a VM's root disk, a container's VOLUME)
// stay, and so do those that no other node suits; Node.Staying lists them. ErrConflict: no other
// node is ready.
//
// lost marks a disconnected node as lost: its instances are started elsewhere although nobody knows
// that they have stopped, and its volumes become lost. If the node returns, it deletes its copies
// of those instances, and its volumes can be used again.
func (c *Controller) EvacuateNode(ctx context.Context, ref string, lost bool, match ...Tag) (cluster.Node, error) {
	return c.Evacuate(ctx, ref, Evacuation{Lost: lost}, match...)
}

// Evacuation has the options of Evacuate.
type Evacuation struct {
	Lost bool // see EvacuateNode
	// DiscardData also moves instances with local data, and deletes it, until RestoreNode.
	DiscardData bool
	// Restore, with Lost, rolls the node's data back to the latest backups on other nodes.
	// Node.Unrestored lists the data that has none.
	Restore bool
	// WithData moves local data to other nodes, with Options, until RestoreNode. It and DiscardData
	// replace each other. A repeated request retries failed moves at once.
	WithData bool
	Options  cluster.MoveOptions
}

func (how Evacuation) validate() error {
	var problem string
	switch {
	case how.Restore && !how.Lost:
		problem = "--restore rolls the data of a lost node back to its backups, so it needs --lost"
	case how.WithData && how.DiscardData:
		problem = "--with-data keeps the data that --discard-data deletes; use one of them"
	case how.WithData && how.Lost:
		problem = "--with-data copies from a connected node, so it cannot be used with --lost; --restore uses the backups instead"
	case !how.WithData && how.Options != cluster.MoveOptions{}:
		problem = "--bandwidth and --max-pause apply to moves, so they need --with-data"
	case how.Options.Bandwidth < 0 || how.Options.MaxPause < 0:
		problem = "--bandwidth and --max-pause must not be negative"
	default:
		return nil
	}
	return fmt.Errorf("%w: %s", cluster.ErrInvalid, problem)
}

// Evacuate is EvacuateNode with all options.
func (c *Controller) Evacuate(ctx context.Context, ref string, how Evacuation, match ...Tag) (node cluster.Node, err error) {
	lost := how.Lost
	if err := how.validate(); err != nil {
		return node, err
	}
	if n, unknown := findNode(c.View(), ref); unknown == nil && !lost {
		if err := grant.ProbeEvacuation(ctx, c.RunTask, c.View(), n); err != nil {
			return node, err
		}
	}
	node, err = c.changeNode(ctx, ref, match, func(tx store.Tx, n *cluster.Node) (event cluster.Event, err error) {
		switch {
		case lost && n.State != cluster.NodeMissing && n.SetAside():
			return event, fmt.Errorf("%w: it is connected, and its instances may still run, but %s; repair that, or power the machine off and repeat this command", cluster.ErrConflict, faultText(n.Faults[0]))
		case lost && n.State != cluster.NodeMissing && n.Evacuated:
			return event, fmt.Errorf("%w: it is connected, and evacuated; any restores that have begun continue, and `ciao status --admin` shows what is left to do", cluster.ErrConflict)
		case lost && n.State != cluster.NodeMissing:
			return event, fmt.Errorf("%w: it is connected; evacuate it without --lost, so that its instances are stopped there first", cluster.ErrConflict)
		case !lost && n.State == cluster.NodeMissing:
			return event, fmt.Errorf("%w: it is not connected, so its instances cannot be stopped; %s", cluster.ErrConflict, lostNodeAdvice(ref))
		case how.WithData && !slices.Contains(n.Features, cluster.FeatureMoves):
			return event, errCannotMove
		case !lost:
			if err := needSubstitute(tx, *n); err != nil {
				return event, err
			}
		}
		already := n.Evacuated && !n.Leaving && (n.DiscardData || !how.DiscardData) && (n.WithData || !how.WithData)
		n.Evacuated, n.ExpectedBack, n.Leaving, n.DiscardData = true, false, false, n.DiscardData || how.DiscardData
		if lost {
			n.Reason = "it is marked as lost"
		}
		if how.WithData {
			evacuation.Request(n, how.Options)
		} else if n.WithData && (lost || how.DiscardData) {
			err = evacuation.End(tx, n)
		}
		if !already || lost || how.WithData { // also if no event is due; staying reads the row
			err = errors.Join(err, state.Nodes.Put(tx, *n))
		}
		switch {
		case err != nil:
			return event, err
		case lost && (occupied(tx, n.ID) || len(state.LocalVolumes(tx, n.ID)) > 0):
			return nodeEvent(*n, cluster.Warning, "NodeEvacuated", "is marked as lost, with the data on it."), nil
		case already:
			return event, nil
		}
		event = nodeEvent(*n, cluster.Info, "NodeEvacuated", "is being evacuated.")
		if n.DiscardData {
			event = nodeEvent(*n, cluster.Warning, "NodeEvacuated", "is being evacuated, and the local data of its instances is discarded.")
		} else if n.WithData {
			event = nodeEvent(*n, cluster.Info, "NodeEvacuated", "is being evacuated with its data.")
		}
		if stay, _ := c.staying(tx, *n); cluster.StayingInstances(stay) > 0 {
			event.Message += fmt.Sprintf(" %d of its instances cannot move and stay on it.", cluster.StayingInstances(stay))
		}
		return event, nil
	})
	if err == nil && lost {
		var report lostnode.Report
		report, err = lostnode.Abandon(ctx, c.store, node.ID, how.Restore)
		node = c.counted(c.store.Latest(), node) // its instances have left
		node.Unrestored, node.Restores = report.Unrestored, report.Restores
	}
	return node, err
}

var errCannotMove = fmt.Errorf("%w: its launcher cannot move data; upgrade it, or leave out --with-data", cluster.ErrConflict)

// RestoreNode lets an evacuated node take instances again, and cancels the uncommitted moves of its
// evacuation. Nothing moves back by itself.
func (c *Controller) RestoreNode(ctx context.Context, ref string, match ...Tag) (cluster.Node, error) {
	return c.changeNode(ctx, ref, match, restoreNode)
}

// restoreNode ends an evacuation. The event is empty if there was none.
func restoreNode(tx store.Tx, n *cluster.Node) (cluster.Event, error) {
	if !n.Evacuated {
		return cluster.Event{}, nil
	}
	if n.Lost() {
		n.Reason = ""
	}
	n.Evacuated, n.ExpectedBack, n.Leaving, n.DiscardData = false, false, false, false
	return nodeEvent(*n, cluster.Info, "NodeRestored", "takes instances again."), evacuation.End(tx, n)
}

// nodeEvent is an event whose message has the node as its subject.
func nodeEvent(n cluster.Node, severity cluster.Severity, reason, predicate string) cluster.Event {
	return cluster.Event{Severity: severity, Node: n.ID, Reason: reason, Message: "Node " + state.NodeName(n) + " " + predicate}
}

// DeleteNode deletes a disconnected node that has no instances, and no data but lost volumes. If it
// connects again, it is listed again. Its controller is demoted, which may be refused.
func (c *Controller) DeleteNode(ctx context.Context, ref string, match ...Tag) error {
	return c.deleteNode(ctx, ref, false, match...)
}

// deleteNode implements DeleteNode. lost means that the user has given up the node's disk.
func (c *Controller) deleteNode(ctx context.Context, ref string, lost bool, match ...Tag) error {
	return c.update(ctx, func(tx store.Tx) error {
		n, err := findNode(tx, ref, match...)
		if err != nil {
			return err
		}
		switch returned := checkNoReturnedData(tx, n.ID); {
		case returned != nil && !lost:
			return fmt.Errorf("node %q: %w", ref, returned)
		case n.State != cluster.NodeMissing:
			return fmt.Errorf("node %q: %w: it is connected; evacuate it and stop its launcher first", ref, cluster.ErrConflict)
		case occupied(tx, n.ID):
			return fmt.Errorf("node %q: %w: instances or CNCIs are recorded on it; %s", ref, cluster.ErrConflict, lostNodeAdvice(ref))
		}
		if err := cluster.WouldLose(state.LocalVolumes(tx, n.ID)); err != nil {
			return fmt.Errorf("node %q: %w; %s", ref, err, lostNodeAdvice(ref))
		}
		for m := range state.UnfinishedMoves(tx) {
			if m.To == n.ID && m.Phase == cluster.MoveCommitted { // it would wait for the node forever
				return fmt.Errorf("node %q: %w: %s was moving to it; %s", ref, cluster.ErrConflict, m.Name, lostNodeAdvice(ref))
			}
		}
		if err := members.Release(tx, n.ID); err != nil {
			return err
		}
		return errors.Join(state.PutEvent(tx, nodeEvent(n, cluster.Info, "NodeDeleted", "was deleted.")), state.Nodes.Delete(tx, n.ID))
	})
}

// changeNode changes the row of a node, and records the event unless that is empty.
func (c *Controller) changeNode(ctx context.Context, ref string, match []Tag, change func(store.Tx, *cluster.Node) (cluster.Event, error)) (changed cluster.Node, err error) {
	err = c.update(ctx, func(tx store.Tx) error {
		n, err := findNode(tx, ref, match...)
		if err != nil {
			return err
		}
		event, err := change(tx, &n)
		if err != nil {
			return fmt.Errorf("node %q: %w", ref, err)
		}
		if event.Reason != "" {
			err = errors.Join(state.PutEvent(tx, event), state.Nodes.Put(tx, n))
		}
		changed = c.counted(tx, n)
		return err
	})
	return changed, err
}

// occupied reports whether anything is recorded on a node.
func occupied(r store.Reader, node string) bool {
	for range state.Instances.By(r, state.ByNode, node) {
		return true
	}
	return false
}

// needSubstitute returns an error if a node has instances, and no ready node has all of its roles.
func needSubstitute(r store.Reader, leaving cluster.Node) error {
	if !occupied(r, leaving.ID) {
		return nil
	}
	for n := range state.Nodes.All(r) {
		if n.ID == leaving.ID || n.Evacuated || n.State != cluster.NodeReady || n.SetAside() {
			continue
		}
		if !slices.ContainsFunc(leaving.Roles, func(role cluster.NodeRole) bool { return !slices.Contains(n.Roles, role) }) {
			return nil
		}
	}
	return fmt.Errorf("%w: no other node is ready to take its instances; add or uncordon one first", cluster.ErrConflict)
}

// staying lists the instances that an evacuation leaves on a node, in order of ids, and then the
// volumes and snapshots. It also returns what has yet to move with its data.
func (c *Controller) staying(r store.Reader, n cluster.Node) (list []cluster.Stay, remaining cluster.Remaining) {
	var data evacuation.Status
	if n.WithData { // not from r, because a transaction cannot read that many rows
		data = evacuation.StatusOf(c.store.Latest(), c.overcommit, n)
	}
	for i := range state.Instances.By(r, state.ByNode, n.ID) {
		if i.Desired == cluster.WantDeleted || data.Instances[i.ID] || n.WithData && i.Retired {
			continue
		}
		stay := state.StayOf(r, c.overcommit, i)
		if next, err := state.Instances.Get(r, i.Replacement); stay.Reason == "" && err == nil && next.State == cluster.Failed && next.Replaces == i.ID {
			stay.Cause = cluster.CauseReplacement
			stay.Reason = fmt.Sprintf("its replacement %s failed: %s; delete the replacement to retry", next.Name, next.Reason)
		}
		if s, err := state.Services.Get(r, i.Service); stay.Reason == "" && err == nil && i.Ready() && i.MovedByService() {
			stay.Reason = s.Evacuation.Reason
		}
		if f, _ := state.FaultOf(c.store.Latest(), n, i); stay.Reason == "" && (f.Cause == cluster.CauseEngine || f.Cause == cluster.CauseDisk) {
			stay.Cause, stay.Reason = f.Cause, fmt.Sprintf("the node cannot remove it, because %s; repair that, or %s", faultText(f), lostNodeAdvice(state.NodeName(n)))
		}
		if stay.Reason != "" && stay.Cause != cluster.CauseMoving {
			list = append(list, stay)
		}
	}
	list = append(list, data.Staying...)
	sorting.Sort(list, func(a, b cluster.Stay) int {
		return cmp.Or(strings.Compare(a.Noun, b.Noun), strings.Compare(a.Instance, b.Instance), strings.Compare(a.Name, b.Name))
	})
	return list, data.Remaining
}

// faultText is a fault as a clause.
func faultText(f cluster.Fault) string {
	if f.Cause == cluster.CauseEngine {
		return fmt.Sprintf("its engine for instances of kind %s does not answer", f.Kind)
	}
	return f.Reason
}

// lostNodeAdvice tells an operator how to give up a disconnected node, and what that costs.
func lostNodeAdvice(node string) string {
	return fmt.Sprintf("if it will not return, power it off and run `ciao evacuate --lost --restore %s`, which loses all writes to its local data since the last backups", node)
}
