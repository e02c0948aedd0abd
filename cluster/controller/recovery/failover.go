package recovery

import (
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// MayFailOver reports whether an instance has `restart: any-node`, should be running, and is on a
// node that is not connected. The instances of jobs run at most once, so they never qualify.
func MayFailOver(r store.Reader, i cluster.Instance) bool {
	if i.Spec.Restart != cluster.RestartAnyNode || i.Desired != cluster.WantActive || state.Ended(i.State) || i.Node == "" || i.Job != "" || i.Retired {
		return false
	}
	n, err := state.Nodes.Get(r, i.Node)
	return err == nil && n.State == cluster.NodeMissing
}

// Obstacle says why a VM that may fail over has to stay on its node for now; empty if it can leave.
// It ignores how full the other nodes are, because the VM can wait for room.
func Obstacle(r store.Reader, overcommit cluster.Overcommit, i cluster.Instance) string {
	switch {
	case state.MostNodesMissing(r):
		return "more than half of the nodes are missing"
	case state.Restored(r):
		return "the restored store is not settled"
	case i.Arriving != "": // its source is sealed, and could neither take it back nor be released
		return "it was moving to that node; if the node will not return, `ciao evacuate --lost --restore` gives it back to its source"
	case !state.NodeHas(r, i.Node, cluster.FeatureAnyNode):
		return "the version of its node is too old to be fenced safely"
	}
	for v := range state.Volumes.By(r, state.ByInstance, i.ID) {
		if !v.Shared() {
			return "its volume " + state.VolumeName(v) + " is not in Ceph"
		}
	}
	if _, waits := state.RestoreOf(r, i); waits {
		return "its data is being restored"
	}
	return state.NoOtherNode(r, overcommit, i)
}

// FailOver releases one VM from its missing node, as [Abandon] would, and leaves the rest of that
// node alone. The node that gets the VM fences the old copy. Call [MayFailOver] and [Obstacle] in
// the same transaction first.
func FailOver(tx store.Tx, i cluster.Instance) error {
	name, err := stillMissing(tx, i.Node)
	if err != nil {
		return err
	}
	s := step{loss: &loss{node: i.Node}, tx: tx, name: name, now: time.Now().UTC()}
	if err := s.freeInstance(i.ID); err != nil {
		return err
	}
	message := fmt.Sprintf("Instance %s restarts on another node with its disks, because node %s is unreachable.", i.Name, name)
	return state.PutEvent(tx, state.InstanceEvent(i, cluster.Warning, "FailedOver", message))
}
