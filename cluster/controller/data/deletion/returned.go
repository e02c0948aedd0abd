package deletion

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// followData releases an attached volume whose restore has failed, and its instances, from the node
// of that restore, so that they can go back to the node that has returned with the data. It changes
// nothing if one of the instances has other data where it is, or if they are too many for one
// transaction.
func followData(tx store.Tx, v *cluster.Volume, node string) (err error) {
	if v.Instance == "" || v.Shared() || node == inCeph || v.Node == node || !hasFailedRestore(tx, *v) {
		return nil
	}
	users := v.Users()
	var instances []cluster.Instance
	var volumes []cluster.Volume
	for _, id := range users {
		i, found := state.PeekInstance(tx, id)
		if !found || i.Bound || !state.Ended(i.State) && i.State != cluster.Pending && i.State != cluster.Scheduled {
			return nil
		}
		if i.Node != "" && i.Node != node {
			instances = append(instances, i)
		}
		for other := range state.Volumes.By(tx, state.ByInstance, id) {
			if other.Node == "" || other.Node == node || other.State == cluster.VolumeLost {
				continue
			}
			hasOtherUsers := slices.ContainsFunc(other.Users(), func(id string) bool { return !slices.Contains(users, id) })
			if hasOtherUsers || other.Stays() && !hasFailedRestore(tx, other) {
				return nil
			}
			volumes = append(volumes, other)
		}
	}
	if len(instances)+len(volumes) > store.MaxOperations/4 {
		return nil
	}
	for _, other := range volumes {
		_, _ = state.Volumes.Get(tx, other.ID) // protects it
		other.Node = ""
		err = errors.Join(err, state.Volumes.Put(tx, other))
	}
	for _, i := range instances {
		_, _ = state.Instances.Get(tx, i.ID) // protects it
		if state.Ended(i.State) {
			state.LeaveNode(&i)
		} else { // the reconciler withdraws it from its node
			i.Generation++
			state.Enter(&i, cluster.Pending, "it follows its data to another node", time.Now().UTC())
		}
		err = errors.Join(err, state.Instances.Put(tx, i))
	}
	v.Node = ""
	return err
}

// usedElsewhere refuses to replace an attached volume with data that is on another node. If its
// instance has data of its own, `compose down` stops the instance without detaching the volume, so
// the error recommends a move instead. So it does for a plain instance, which stays on its node and
// could not get the volume again.
func usedElsewhere(r store.Reader, v cluster.Volume, node string) error {
	i, _ := state.PeekInstance(r, v.Instance)
	remedy := "detach the volume, or delete its service (`ciao compose down` keeps volumes)"
	if n, err := state.Nodes.Get(r, node); err == nil && i.Job == "" && (i.Service == "" || state.DataAtStake(i) != "") && !v.Shared() {
		remedy = fmt.Sprintf("run `ciao stop instance %s`, have an operator run `ciao move --volume %s --to %s`", i.Name, state.VolumeName(v), state.NodeName(n))
	}
	if v.Shared() {
		return state.Conflictf("instance %s uses volume %s, which is in Ceph and cannot be replaced in use; %s, and try again", state.InstanceName(r, v.Instance), v.Name, remedy)
	}
	return state.Conflictf("instance %s uses volume %s, and the deleted data is not on its node; %s, and try again", state.InstanceName(r, v.Instance), v.Name, remedy)
}

// checkUnambiguous refuses a name that matches both a returned node's data and a newer deletion.
// This is common, because users delete the restored copy before they undelete the returned data.
func (u *undeletion) checkUnambiguous(newest cluster.Deletion) error {
	if u.Ref == newest.ID || newest.Superseded {
		return nil
	}
	for d := range state.Deletions.By(u.tx, state.ByTenant, u.Tenant) {
		if noun, id, name := d.Subject.Identify(); d.Superseded && noun == u.Noun && (u.Ref == name || u.Ref == id) {
			return state.Final(state.Conflictf("%s %s has several deletions; in place of its name, use %s for the data with which a lost node has returned, "+
				"or %s for the data that was deleted last", noun, name, d.ID, newest.ID))
		}
	}
	return nil
}

func hasFailedRestore(r store.Reader, v cluster.Volume) bool {
	restore := state.Restores.Peek(r, v.Restoring)
	return restore != nil && restore.State == cluster.CopyFailed
}

// isRestoring reports whether a tenant's volume or instance waits for a restore.
func isRestoring(r store.Reader, tenant, noun, ref string) bool {
	if noun == "volume" {
		v, _ := state.PeekVolume(r, tenant, ref)
		return v.Restoring != ""
	}
	i, err := state.Instances.Find(r, tenant, ref)
	if err != nil {
		return false
	}
	_, waits := state.RestoreOf(r, i)
	return waits
}
