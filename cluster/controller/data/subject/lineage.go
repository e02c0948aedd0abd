package subject

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// lineageOf returns the lineage of a target's volume. A new volume that has yet to be filled stands
// for the directory that it covers.
func (t Target) lineageOf(v cluster.Volume) string {
	if t.Instance != nil {
		if directory, covers := state.CoveredDirectory(v, t.Instance.ID); covers {
			return t.Instance.OwnLineage(directory)
		}
	}
	return v.LineageID()
}

// Owns reports whether a part of a copy has the lineage of the target's root disk, or of a VOLUME
// directory that no other data hides.
func (t Target) Owns(c Copy, p cluster.Part) bool {
	lineage := c.Subject.LineageOf(p)
	if t.Instance == nil || !isOwn(p) || lineage != t.Instance.OwnLineage(p) {
		return false
	}
	at := t.covering(p)
	return at < 0 || t.lineageOf(t.Volumes[at]) == lineage
}

// covering returns the index of the volume that is mounted over a part's directory, or -1.
func (t Target) covering(p cluster.Part) int {
	return slices.IndexFunc(t.Volumes, func(v cluster.Volume) bool {
		return p.Target != "" && slices.ContainsFunc(v.PlacesIn(t.Instance.ID), func(at cluster.VolumePlace) bool { return at.Target == p.Target })
	})
}

func (c Copy) partWith(lineage string) (cluster.Part, bool) {
	for _, p := range c.Parts {
		if c.Subject.LineageOf(p) == lineage {
			return p, true
		}
	}
	return cluster.Part{}, false
}

// FreeLineage returns the lineage for restored data: the given one, or a new one if the tenant
// already uses it. Two pieces of data with one lineage would be restored from each other's copies.
func FreeLineage(r store.Reader, tenant, lineage string) string {
	for v := range state.Volumes.By(r, state.ByTenant, tenant) {
		if v.State != cluster.VolumeDeleting && v.LineageID() == lineage {
			return uuid.NewString()
		}
	}
	_, target, _ := strings.Cut(lineage, ":")
	for i := range state.Instances.By(r, state.ByTenant, tenant) {
		has := i.OwnLineage(cluster.Part{Target: target}) == lineage || slices.Contains(slices.Collect(maps.Values(i.Lineages.Parts)), lineage)
		if has && i.Desired != cluster.WantDeleted {
			return uuid.NewString()
		}
	}
	return lineage
}

// Inherit gives the targets of a restore the lineages of their new data. It is idempotent.
func Inherit(tx store.Tx, r cluster.Restore) (err error) {
	for _, p := range r.Parts {
		if lineage, changes := r.Lineages[p.Volume]; changes && !isOwn(p) {
			err = errors.Join(err, inheritVolume(tx, p, lineage))
		} else if lineage, changes := r.Lineages[p.Target]; changes && isOwn(p) {
			if i, gone := state.Instances.Get(tx, r.Instance); gone == nil && i.OwnLineage(p) != lineage {
				state.SetOwnLineage(&i, p, FreeLineage(tx, r.Tenant, lineage))
				err = errors.Join(err, state.Instances.Put(tx, i))
			}
		}
	}
	return err
}

func inheritVolume(tx store.Tx, p cluster.Part, lineage string) error {
	v, err := state.Volumes.Get(tx, p.Volume)
	if err != nil || v.LineageID() == lineage {
		return nil
	}
	for _, id := range v.Users() { // the volume takes the place of a VOLUME directory
		if i, found := state.PeekInstance(tx, id); found && i.OwnLineage(p) == lineage {
			_, _ = state.Instances.Get(tx, id) // protects it
			state.SetOwnLineage(&i, p, uuid.NewString())
			err = errors.Join(err, state.Instances.Put(tx, i))
		}
	}
	v.Lineage = FreeLineage(tx, v.Tenant, lineage)
	return errors.Join(err, state.Volumes.Put(tx, v))
}
