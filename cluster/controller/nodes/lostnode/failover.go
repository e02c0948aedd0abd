package lostnode

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// MayFailOver reports whether a failover is wanted for an instance's group, and its node is
// missing, cut off from the group's volumes in Ceph, or without the engine that runs it.
func MayFailOver(r store.Reader, i cluster.Instance) bool {
	if !state.MayRun(i) {
		return false
	}
	n, err := state.Nodes.Get(r, i.Node)
	failed := n.State == cluster.NodeMissing || state.CutOffFromCeph(n) && state.SharedStorage(r, i.ID) != "" ||
		state.EngineFailed(n) && i.Kind == cluster.KindContainer
	return err == nil && failed && state.FailoverOf(r, i).Wanted
}

// Obstacle says why an instance that may fail over has to stay on its node for now; empty if it can
// leave. It ignores how full the other nodes are, because the instance can wait for room.
func Obstacle(r store.Reader, overcommit cluster.Overcommit, i cluster.Instance) string {
	f := state.FailoverOf(r, i)
	switch work := busy(r, f.Group); {
	case state.MostNodesMissing(r):
		return "more than half of the nodes are missing"
	case state.Restored(r):
		return "the restored store is not settled"
	case work != "":
		return work
	case !state.NodeHas(r, i.Node, cluster.FeatureAnyNode):
		return "the version of its node is too old to be fenced safely"
	}
	return cmp.Or(f.Reason, f.NoTarget(r, overcommit))
}

// busy names work on a group's data that must end before a failover; empty if there is none.
func busy(r store.Reader, group []cluster.Instance) string {
	for _, i := range group {
		_, restoring := state.RestoreOf(r, i)
		_, moving := state.MoveOf(r, i.ID)
		switch {
		case i.Arriving != "": // its source is sealed, and could neither take it back nor be released
			return "it was moving to that node; if the node will not return, `ciao evacuate --lost --restore` gives it back to its source"
		case restoring && !state.AwaitsRollback(r, i):
			return "its data is being restored"
		case moving:
			return "it moves with its data"
		}
	}
	return ""
}

// FailOver releases an instance and its group from their node, and leaves the rest of that node
// alone. The node that gets them fences the old copies. Call [MayFailOver] and [Obstacle] in the
// same transaction first.
//
// If the transaction fills up, the instance stays on the node, and the caller must repeat this. The
// released members wait for it, because they must share its node.
func FailOver(tx store.Tx, i cluster.Instance) error {
	n, err := state.Nodes.Get(tx, i.Node)
	if err != nil {
		return err
	}
	s := step{loss: &loss{node: n.ID}, tx: tx, name: state.NodeName(n), now: time.Now().UTC()}
	reason := "node " + s.name + " is unreachable"
	if state.CutOffFromCeph(n) {
		reason = "node " + s.name + " cannot reach Ceph"
	} else if state.EngineFailed(n) {
		reason = "the engine of node " + s.name + " does not answer"
	}
	for _, member := range slices.Backward(state.FailoverOf(tx, i).Group) {
		if member.Node != n.ID || tx.Operations() >= operationsPerTransaction {
			continue
		}
		if err := s.displace(member.ID, reason); err != nil {
			return err
		}
	}
	return nil
}

// displace releases an instance that has no data on the node.
func (s *step) displace(id, reason string) error {
	i, err := state.Instances.Get(s.tx, id)
	if err != nil {
		return err
	}
	message := fmt.Sprintf("Instance %s restarts on another node with its volumes, because %s.", i.Name, reason)
	for _, v := range slices.Collect(state.Volumes.By(s.tx, state.ByInstance, id)) {
		if !state.Scratch(v) {
			continue
		}
		if v.Made && !v.Place.ReadOnly {
			message += " Its ephemeral volume at " + v.Place.Target + " is created anew."
		}
		v.Node, v.Made = "", false
		err = errors.Join(err, state.Volumes.Put(s.tx, v))
	}
	discarded, moved := state.DiscardEvent(i, reason), state.InstanceEvent(i, cluster.Warning, "FailedOver", state.Clip(message))
	err = errors.Join(err, state.KeepLog(s.tx, i))
	state.LeaveNode(&i)
	s.reschedule(&i, reason)
	if i.Displaced = i.State == cluster.Pending; i.Displaced || i.Member.Restarting {
		err = errors.Join(err, state.PutEvent(s.tx, moved))
	}
	return errors.Join(err, state.PutEvent(s.tx, discarded), state.Instances.Put(s.tx, i))
}

// freeSurvivor lets a container or process of a lost node fail over, if it would have by itself.
func (s *step) freeSurvivor(id string) error {
	i, _ := state.PeekInstance(s.tx, id)
	if i.Node != s.node || !state.HasCephFiles(s.tx, id) || state.Restored(s.tx) {
		return nil
	}
	if f := state.FailoverOf(s.tx, i); !f.Possible() || busy(s.tx, f.Group) != "" {
		return nil
	}
	return s.displace(id, "node "+s.name+" was lost")
}
