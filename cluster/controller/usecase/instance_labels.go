package usecase

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// LabelChange sets some labels and removes others.
type LabelChange struct {
	Set    map[string]string
	Remove []string
}

// LabelInstance changes the labels of an instance that belongs to no service or job.
func (c *Controller) LabelInstance(ctx context.Context, scope, ref string, change LabelChange, match ...Tag) (cluster.Instance, error) {
	return c.changeInstance(ctx, scope, ref, match, func(tx store.Tx, i *cluster.Instance, _ time.Time) error {
		if err := checkOwnsLabels(tx, *i); err != nil {
			return err
		}
		labels, err := change.apply(i.Labels)
		if err != nil || maps.Equal(labels, i.Labels) {
			return err
		}
		i.Labels = labels
		return state.Instances.Update(tx, *i)
	})
}

// apply returns a changed copy of the labels.
func (c LabelChange) apply(old map[string]string) (map[string]string, error) {
	const reserved = "is reserved, like all keys that begin with compose. or edge.; leave it out"
	var problems cluster.Problems
	problems.AddIf(len(c.Set)+len(c.Remove) == 0, "set", "is required unless remove is given")
	labels := map[string]string{}
	maps.Copy(labels, old)
	maps.Copy(labels, c.Set)
	for _, key := range slices.Sorted(maps.Keys(c.Set)) {
		value, had := old[key]
		problems.AddIf(cluster.ReservedLabel(key) && (!had || value != c.Set[key]), "labels."+key, reserved)
	}
	for _, key := range c.Remove {
		_, set := c.Set[key]
		problems.AddIf(set, "labels."+key, "is both set and removed; choose one")
		problems.AddIf(cluster.ReservedLabel(key), "labels."+key, reserved)
		delete(labels, key)
	}
	problems.AddLabels("labels", labels)
	return labels, problems.Err()
}

// checkOwnsLabels refuses an instance whose owner or successor would discard a change of labels.
func checkOwnsLabels(r store.Reader, i cluster.Instance) error {
	switch {
	case i.Service != "":
		return state.Final(state.Conflictf("it belongs to service %s; change the labels in its manifest or Compose file, and apply that", state.ServiceName(r, i.Service)))
	case i.Job != "":
		return state.Final(state.Conflictf("it belongs to job %s; change the labels in its manifest, and apply that", state.JobName(r, i.Job)))
	case i.Desired == cluster.WantDeleted || i.Retired:
		return state.Final(state.Conflictf("it is being deleted"))
	case i.Replacement != "" || i.Replaces != "":
		return state.Conflictf("an evacuation is replacing it; try again when that is complete")
	}
	return nil
}
