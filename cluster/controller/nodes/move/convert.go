package move

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// This file has the rules of conversions (docs/adr/0110).

// Convert records the conversion of a volume to another storage. A volume without data is converted
// at once.
func Convert(tx store.Tx, v cluster.Volume, to cluster.Storage, maxPause cluster.Duration) (cluster.Move, error) {
	m := cluster.Move{
		ID:      uuid.NewString(),
		Tenant:  v.Tenant,
		Subject: v.ID,
		Name:    "volume " + state.VolumeName(v),
		Storage: to,
		Options: cluster.MoveOptions{MaxPause: cmp.Or(maxPause, cluster.DefaultMovePause)},
		Phase:   cluster.MovePending,
		Created: time.Now().UTC(),
	}
	if state.Restored(tx) {
		return m, errUnsettled
	}
	c, err := gatherConversion(tx, cluster.Move{Tenant: v.Tenant, Subject: v.ID, Storage: to})
	if err != nil {
		return m, err
	}
	if c.list(&m); !v.Made {
		m.Phase, m.Finished = cluster.MoveDone, m.Created
		assign(&v, to, "")
		return m, errors.Join(state.Volumes.Put(tx, v), state.Moves.Add(tx, m), tellConverted(tx, m))
	}
	if err := cmp.Or(c.checkRunsOnce(), c.checkConverter(tx, to)); err != nil {
		return m, err
	}
	m.From, m.To = c.from, c.from
	if m.Reason = c.obstacle(tx).reason; sending(tx, m) >= movesPerNode {
		m.Reason = "waiting for other conversions on its node"
	}
	return m, state.Moves.Add(tx, m)
}

// gatherConversion is gather for a conversion, which takes only its volume and that volume's users.
func gatherConversion(r store.Reader, m cluster.Move) (moveSet, error) {
	v, found := state.PeekVolume(r, m.Tenant, m.Subject)
	if !found {
		return moveSet{}, state.Conflictf("it was deleted during the move")
	}
	c := moveSet{tenant: v.Tenant, name: "volume " + state.VolumeName(v), from: v.Node, volumes: []cluster.Volume{v}}
	if err := checkConvertible(r, v, m.Storage); err != nil {
		return c, err
	}
	for _, id := range v.Users() {
		switch i, found := state.PeekInstance(r, id); {
		case !found:
			return c, state.Conflictf("an instance with %s is being created; try again when it has started", c.name)
		case i.Node == "":
			c.unplaced = append(c.unplaced, i)
		case i.Node != cmp.Or(c.from, i.Node):
			return c, state.Conflictf("the instances with %s are on different nodes; start or delete those that are not running, and try again", c.name)
		default:
			c.from, c.instances = i.Node, append(c.instances, i)
		}
	}
	if c.rows() > maxRows || jsonBytes(c.instances)+jsonBytes(c.unplaced) > maxBytes {
		return c, state.Conflictf("%s has more instances than one move can restart; delete some, or scale their services down", c.name)
	}
	sortByID(state.Instances, c.instances, c.unplaced)
	if m.Storage == cluster.StorageLocal {
		if err := c.findHome(r, v, m.From); err != nil {
			return c, err
		}
	}
	return c, c.check(r, m.ID)
}

func checkConvertible(r store.Reader, v cluster.Volume, to cluster.Storage) error {
	switch name := state.VolumeName(v); {
	case v.Storage == to, v.Storage == "" && v.Content != "" && to == cluster.StorageLocal:
		return state.Conflictf("volume %s is already in storage %s", name, to)
	case v.Content == cluster.ContentDisk:
		return state.Conflictf("volume %s is a VM's disk, which cannot change its storage; back it up, and run `ciao create volume NEW --from BACKUP --storage %s`", name, to)
	case v.State == cluster.VolumeDeleting, v.State == cluster.VolumeFailed:
		return state.Conflictf("volume %s is %s, so there is nothing to move", name, v.State)
	case v.State == cluster.VolumeCreating, !v.Made && v.Restoring != "":
		return state.Conflictf("volume %s is being created; wait until that has finished", name)
	case !v.Made && v.Instance != "":
		return state.Conflictf("no instance has started with volume %s yet; start its instance once, or detach the volume", name)
	case state.Reproducible(r, v):
		return state.Conflictf("volume %s is a read-only copy of an image, which any node can make again, so there is nothing to move", name)
	}
	for d := range state.Deletions.By(r, state.ByOriginal, v.ID) {
		if d.Node == "" && to == cluster.StorageCeph { // its purge would erase the new image
			return state.Conflictf("Ceph keeps deleted data under the id of volume %s; wait until deletion %s has expired, or purge it", state.VolumeName(v), d.ID)
		}
	}
	return state.VolumeActivities(r, v).Refuse(state.OpConvert)
}

// findHome sets the node that gets a volume from Ceph: that of its users, that of their other local
// volumes, the one chosen earlier, or any that suits them.
func (c *moveSet) findHome(r store.Reader, v cluster.Volume, chosen string) error {
	users := slices.Concat(claimantsOf(r, v), c.instances, c.unplaced)
	for _, i := range users {
		name, others := i.Name, []cluster.Volume(nil)
		if i.ID != "" {
			name, others = "instance "+name, slices.Collect(state.Volumes.By(r, state.ByInstance, i.ID))
		} else {
			for _, entry := range i.Spec.Volumes {
				other, _ := state.PeekVolume(r, v.Tenant, entry.Volume)
				others = append(others, other)
			}
		}
		if i.Spec.Restart == cluster.RestartAnyNode {
			return state.Conflictf("%s has `restart: any-node`, which needs %s in Ceph; first deploy or create it without that setting", name, c.name)
		}
		for _, other := range others {
			if c.from = cmp.Or(c.from, other.Node); other.Node != "" && other.Node != c.from {
				return state.Conflictf("%s needs both %s and volume %s, which would be on different nodes; ask an operator to run `ciao move --volume %[3]s --to %s`",
					name, c.name, state.VolumeName(other), nodeName(r, c.from))
			}
		}
	}
	if c.from = cmp.Or(c.from, chosen); c.from == "" {
		c.from = subject.ChooseNode(r, cluster.FeatureMoves, c.volumes, users...)
	}
	return nil
}

// claimantsOf returns the services and jobs that name a volume, as in moveSet.claimants.
func claimantsOf(r store.Reader, v cluster.Volume) (all []cluster.Instance) {
	add := func(name string, recipe cluster.Recipe) {
		spec := recipe.Spec
		all = append(all, cluster.Instance{Name: name, Tenant: v.Tenant, Kind: spec.Kind, Spec: spec, Image: recipe.Image})
	}
	for s := range state.Services.By(r, state.ByTenant, v.Tenant) {
		if !s.Deleting && state.NamesVolume(s.Current.Spec, v) {
			add("service "+s.Name, s.Current.Recipe)
		}
	}
	for j := range state.Jobs.By(r, state.ByTenant, v.Tenant) {
		if !j.Deleting && state.NamesVolume(j.Recipe.Spec, v) {
			add("job "+j.Name, j.Recipe)
		}
	}
	return all
}

// checkConverter returns an error if the set's node cannot convert its volume.
func (c moveSet) checkConverter(r store.Reader, to cluster.Storage) error {
	if c.from == "" {
		return cluster.WithCause(state.Conflictf("no connected node can mount %s and suits its instances; ask an operator to check `ciao status`", c.name), cluster.CauseNoNode)
	}
	if err := checkSource(r, c.from); err != nil {
		return err
	}
	switch n, _ := state.Nodes.Get(r, c.from); {
	case !n.Reaches(cluster.StorageCeph), !slices.Contains(n.Features, cluster.FeatureCephFiles):
		return state.Conflictf("node %s has %s, but cannot mount volumes in Ceph; ask an operator to check `ciao show node %[1]s`", state.NodeName(n), c.name)
	case n.Evacuated && to == cluster.StorageLocal:
		return state.Conflictf("%s would be stored on node %s, which is in maintenance; try again when that is over", c.name, state.NodeName(n))
	}
	return nil
}

// takeOver gives a volume in Ceph that nobody is using a new token, so that the conversion's mount
// cuts off earlier holders. Otherwise the conversion shares the mount of the volume's users.
func (c *moveSet) takeOver(tx store.Tx) error {
	v := &c.volumes[0]
	if !v.Shared() || slices.ContainsFunc(c.instances, func(i cluster.Instance) bool { return !state.Ended(i.State) }) {
		return nil
	}
	v.Token = state.NextToken(*v)
	return errors.Join(
		edit(tx, state.Instances, idsOf(state.Instances, c.instances), func(*cluster.Instance) bool { return true }), // conflicts with a start
		edit(tx, state.Volumes, []string{v.ID}, func(row *cluster.Volume) bool { row.Token = v.Token; return true }))
}

// assign records which copy of a volume counts. The node matters only for a local one.
func assign(v *cluster.Volume, to cluster.Storage, node string) {
	v.Token = state.NextToken(*v)
	state.SetStorage(v, to, node, v.Token)
}

// switchStorage is the commit of a conversion. Running instances get a new generation, which starts
// once the node has installed the new copy.
func switchStorage(tx store.Tx, m cluster.Move, c moveSet) error {
	return errors.Join(
		state.SerializeTenant(tx, m.Tenant),
		edit(tx, state.Instances, m.Instances, func(i *cluster.Instance) bool {
			if i.Arriving = m.ID; running(*i) {
				arrive(i, m, time.Now().UTC())
			}
			return true
		}),
		edit(tx, state.Instances, idsOf(state.Instances, c.unplaced), func(*cluster.Instance) bool { return true }),
		edit(tx, state.Volumes, m.Volumes, func(v *cluster.Volume) bool { assign(v, m.Storage, m.To); v.Arriving = m.ID; return true }),
		tellConverted(tx, m))
}

func tellConverted(tx store.Tx, m cluster.Move) error {
	return tell(tx, m, cluster.Info, "Moved", fmt.Sprintf("The storage of %s is now %s.", m.Name, m.Storage))
}

// switchBack ends a committed conversion whose node was lost before it confirmed the installation.
// No instance has used the new copy, and the old one is intact.
func switchBack(tx store.Tx, m *cluster.Move, failure error) error {
	former, remedy := cluster.StorageCeph, ""
	if m.Storage == former {
		former = cluster.StorageLocal
		remedy = " Ceph has a complete copy that is newer than any backup; docs/operate/maintenance.md tells an operator how to recover it."
	}
	m.Phase = cluster.MoveFailed
	blame(m, failure)
	return errors.Join(
		edit(tx, state.Volumes, m.Volumes, func(v *cluster.Volume) bool { assign(v, former, m.From); return true }),
		settleArrival(tx, *m, false),
		tell(tx, *m, cluster.Warning, "MovedBack", fmt.Sprintf("The move of %s has failed, so it is back in storage %s.", m.Name, former)+remedy),
		end(tx, m))
}
