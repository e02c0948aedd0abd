package usecase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/grant"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/ha/members"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/evacuation"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Departure has the options of Leave.
type Departure struct {
	Lost     bool // give up whatever the node still has
	WithData bool // move the node's data to other nodes first
	Retry    bool // with WithData: retry failed moves at once
}

// Leave removes a node at the request of its own machine, one step per call, until gone. While its
// launcher is connected, its instances move to other nodes. Once that has ended, the node is
// deleted and its certificates are revoked.
//
// Without Lost, the node is only evacuated if everything can move and no user data would be lost.
// Otherwise it stays as it was, and the error or Node.Staying says why.
//
// A controller is demoted once its node is empty. Its machine must keep it running while
// [members.Membership] says so.
func (c *Controller) Leave(ctx context.Context, id string, how Departure) (node cluster.Node, gone bool, err error) {
	lost := how.Lost
	node, err = c.Node(ctx, id)
	if err == nil && (lost || node.State == cluster.NodeMissing) {
		err = c.view(ctx, func(r store.Reader) error { return members.CheckRelease(r, id) })
	} else if err == nil {
		err = grant.ProbeEvacuation(ctx, c.RunTask, c.View(), node)
	}
	switch {
	case errors.Is(err, cluster.ErrNotFound):
		return node, true, c.RevokeIdentity(id)
	case err != nil:
		return node, false, err
	case node.State != cluster.NodeMissing && lost:
		return node, false, nil // its launcher is ending
	case node.State != cluster.NodeMissing && how.WithData:
		node, err = c.drainWithData(ctx, id, how.Retry)
		return node, false, err
	case node.State != cluster.NodeMissing:
		node, err = c.drain(ctx, id)
		return node, false, err
	case lost:
		node, err = c.EvacuateNode(ctx, id, true)
	default:
		_, err = read(ctx, c, func(r store.Reader) (bool, error) { return false, emptied(r, node) })
	}
	if err == nil {
		err = c.deleteNode(ctx, id, lost)
	}
	if err != nil {
		return node, false, err
	}
	return node, true, c.RevokeIdentity(id)
}

// LocalData lists the user data that would be lost with a node.
func (c *Controller) LocalData(ctx context.Context, id string) ([]string, error) {
	return read(ctx, c, func(r store.Reader) ([]string, error) { return localData(r, id), nil })
}

const unsettledData = "whatever the node keeps until `ciao store settle`"

func localData(r store.Reader, id string) []string {
	items := state.LocalData(r, id)
	for m := range state.UnfinishedMoves(r) {
		if m.From == id || m.To == id {
			items = append(items, "the copy of "+m.Name+", whose move has not finished")
		}
	}
	if state.Restored(r) {
		items = append(items, unsettledData)
	}
	return items
}

// checkNoReturnedData returns an error if a node still has data from before it was lost. No user
// has deleted that data, and moves do not transfer it, so leaving would destroy it.
func checkNoReturnedData(r store.Reader, node string) error {
	for d := range state.Deletions.All(r) {
		if d.Node == node && d.Superseded && !d.Purging {
			return state.Conflictf("it has returned with the data of %s, which may be newer than any backup; "+
				"undelete what is needed of the deletions that `ciao status --admin` lists, and then purge them", subject.Title(d.Subject))
		}
	}
	return nil
}

// emptied returns an error if a node whose launcher has ended still has data or instances.
func emptied(r store.Reader, n cluster.Node) error {
	err := cmp.Or(cluster.WouldLose(localData(r, n.ID)), checkNoReturnedData(r, n.ID))
	if err == nil && occupied(r, n.ID) {
		err = fmt.Errorf("%w: its launcher has stopped, and instances are recorded on it: start the launcher", cluster.ErrConflict)
	}
	return cluster.Wrap(err, "node %q", state.NodeName(n))
}

// drain evacuates a connected node that wants to leave. If it cannot leave, an evacuation that an
// earlier call began is undone; an operator's is not.
func (c *Controller) drain(ctx context.Context, id string) (cluster.Node, error) {
	var refusal error
	var staying []cluster.Stay
	node, err := c.changeNode(ctx, id, nil, func(tx store.Tx, n *cluster.Node) (cluster.Event, error) {
		staying, _ = c.staying(tx, *n)
		refusal = cmp.Or(cluster.WouldLose(localData(tx, id)), checkNoReturnedData(tx, id))
		if refusal == nil {
			refusal = cmp.Or(needSubstitute(tx, *n), needOtherIngressNode(tx, id))
		}
		if refusal = cluster.Wrap(refusal, "node %q", state.NodeName(*n)); refusal == nil {
			refusal = members.CheckRelease(tx, id)
		}
		blocked := refusal != nil || len(staying) > 0
		if !blocked && !occupied(tx, id) {
			if err := members.Release(tx, id); err != nil {
				return cluster.Event{}, err
			}
		}
		switch {
		case blocked && n.Leaving:
			return restoreNode(tx, n)
		case blocked || n.Evacuated:
			return cluster.Event{}, nil
		}
		n.Evacuated, n.Leaving = true, true
		return nodeEvent(*n, cluster.Info, "NodeEvacuated", "is being evacuated, because it leaves the cluster."), nil
	})
	node.Staying = staying
	return node, errors.Join(err, refusal)
}

// drainWithData evacuates a connected node with its data, and then continues as drain. It does not
// begin if anything is known to stay. What turns out to stay is an error only when the rest has
// moved, so that one failure does not cancel the other moves.
func (c *Controller) drainWithData(ctx context.Context, id string, retry bool) (cluster.Node, error) {
	var refusal error
	var moved bool
	node, err := c.changeNode(ctx, id, nil, func(tx store.Tx, n *cluster.Node) (cluster.Event, error) {
		next, begun := *n, n.WithData
		if next.Evacuated, next.Leaving = true, n.Leaving || !n.Evacuated; retry || !begun {
			evacuation.Request(&next, n.MoveOptions)
		}
		staying, remaining := c.staying(tx, next)
		if refusal, moved = checkNoReturnedData(tx, id), false; refusal == nil && !begun {
			refusal = checkLeaveWithData(tx, *n)
		}
		if refusal == nil && len(staying) > 0 && (!begun || remaining.Items == 0) {
			refusal = errStaying(staying)
		}
		switch refusal = cluster.Wrap(refusal, "node %q", state.NodeName(*n)); {
		case refusal != nil && n.Leaving:
			return restoreNode(tx, n)
		case refusal != nil:
			return cluster.Event{}, nil
		}
		*n, moved = next, remaining.Items == 0 && len(localData(tx, id)) == 0
		switch {
		case !begun:
			return nodeEvent(*n, cluster.Info, "NodeEvacuated", "is being evacuated with its data, because it leaves the cluster."), nil
		case retry:
			return cluster.Event{}, state.Nodes.Put(tx, *n)
		}
		return cluster.Event{}, nil
	})
	if err == nil && moved {
		return c.drain(ctx, id)
	}
	return node, errors.Join(err, refusal)
}

func checkLeaveWithData(r store.Reader, n cluster.Node) error {
	switch {
	case !slices.Contains(n.Features, cluster.FeatureMoves):
		return errCannotMove
	case state.Restored(r):
		return cluster.WouldLose([]string{unsettledData})
	}
	return cmp.Or(needSubstitute(r, n), needOtherIngressNode(r, n.ID), members.CheckRelease(r, n.ID))
}

// needOtherIngressNode returns an error if routes would go offline with a node.
func needOtherIngressNode(r store.Reader, node string) error {
	if ingress, _ := state.Ingress.Get(r, state.IngressKey); slices.Equal(ingress.Nodes, []string{node}) {
		return fmt.Errorf("%w: it is the only node of the ingress; first run `ciao update ingress --node OTHER`, and update your DNS records", cluster.ErrConflict)
	}
	return nil
}

func errStaying(staying []cluster.Stay) error {
	first, more := staying[0], ""
	if len(staying) > 1 {
		more = fmt.Sprintf(" and %d more", len(staying)-1)
	}
	return fmt.Errorf("%w: %s %s%s cannot leave: %s", cluster.ErrConflict, cmp.Or(first.Noun, "instance"), first.Name, more, first.Reason)
}
