package subject

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// CheckCanGet returns an error if a service's instance cannot take a deleted instance's own data.
func CheckCanGet(r store.Reader, i cluster.Instance, d cluster.Deletion) error {
	target := InstanceTarget(r, i)
	_, err := target.match(FromDeletion(d))
	return cmp.Or(FromDeletion(d).checkBeside(target.Volumes), err, FromDeletion(d).CheckGrants(r, i.Spec))
}

// CheckVolumesOf refuses a deleted instance if a volume that it would get back is on another node.
func CheckVolumesOf(r store.Reader, deleted Copy) error {
	var volumes []cluster.Volume
	for _, old := range deleted.Subject.Volumes {
		if v, exists := survivor(r, deleted.Tenant, old); exists {
			volumes = append(volumes, v)
		}
	}
	return deleted.checkBeside(volumes)
}

// survivor returns the existing volume that an undeleted instance gets for one that it had.
func survivor(r store.Reader, tenant string, old cluster.Volume) (cluster.Volume, bool) {
	for _, ref := range []string{old.ID, old.Name} {
		if v, exists := state.PeekVolume(r, tenant, ref); exists && v.State != cluster.VolumeDeleting && !old.Ephemeral {
			return v, true
		}
	}
	return cluster.Volume{}, false
}

// GiveAwaited starts restoring the deletion, if any, that awaits the instance that a service has
// just created. If the instance cannot take the data, the error prevents its creation, so that it
// does not start empty.
func GiveAwaited(tx store.Tx, tenant, name string) error {
	awaited := slices.Collect(state.Deletions.By(tx, state.ByAwaited, tenant+"/"+name))
	if len(awaited) == 0 {
		return nil
	}
	d := awaited[0]
	i, err := state.Instances.Find(tx, tenant, name)
	if _, gone := state.Deletions.Get(tx, d.ID); err != nil || gone != nil { // protects it
		return errors.Join(err, gone)
	}
	if err := CheckCanGet(tx, i, d); err != nil {
		return fmt.Errorf("it cannot get its undeleted data (%w); undelete another id from `ciao list instances --deleted`, "+
			"or let it start empty with `ciao undelete instance %s --as NAME`", err, d.ID)
	}
	for restore := range state.Restores.By(tx, state.BySource, d.ID) {
		if len(Remaining(tx, restore).Parts) > 0 {
			return state.Conflictf("its deleted data is being restored to another instance")
		}
	}
	r, _ := InstanceTarget(tx, i).match(FromDeletion(d))
	r.Warnings = slices.DeleteFunc(r.Warnings, func(string) bool { return len(r.Parts) == len(d.Parts) }) // they concern only its volumes
	r, err = FromDeletion(d).begin(tx, r, "instance "+name)
	return cmp.Or(err, Inherit(tx, r))
}

// passesLineageTo reports whether the target, given by its title, inherits the copy's lineage. Only
// undeleted data passes its lineage on. A returned node's data does so only under its original
// name, because the user may inspect it under another name before putting it back.
func (c Copy) passesLineageTo(target string) bool {
	return c.Source.Deletion != "" && (!c.returned || target == Title(c.Subject))
}

// KeepsDeletion reports whether a restore copies deleted data, instead of moving it out of the
// trash. Nodes without FeatureReadCopies always move it.
func KeepsDeletion(view store.Reader, r cluster.Restore) bool {
	d := state.Deletions.Peek(view, r.Source.Deletion)
	return d != nil && !FromDeletion(*d).passesLineageTo(r.Target) && state.NodeHas(view, d.Node, cluster.FeatureReadCopies)
}

// Consume removes the restored parts from a successful restore's source, if that is a deletion. It
// purges the deletion when no part is left.
func Consume(tx store.Tx, r cluster.Restore) error {
	d, err := state.Deletions.Get(tx, r.Source.Deletion)
	if err != nil || d.Purging || len(r.Parts) == 0 {
		return nil
	}
	if d.Awaited = false; KeepsDeletion(tx, r) {
		return state.Deletions.Put(tx, d)
	}
	d.Parts = slices.DeleteFunc(slices.Clone(d.Parts), func(p cluster.Part) bool {
		return p.Role == cluster.PartVariables || slices.ContainsFunc(r.Parts, func(taken cluster.Part) bool { return taken.ID == p.ID })
	})
	if len(d.Parts) == 0 {
		d = state.Purged(d)
	}
	return state.Deletions.Put(tx, d)
}
