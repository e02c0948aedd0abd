package state

import (
	"errors"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
)

// BeginRestore stores a restore, of which the caller has set Tenant, Source, Instance, Parts, After
// and, if the source is on a node, Node. It marks the targets, whose rows must exist.
func BeginRestore(tx store.Tx, r cluster.Restore) (cluster.Restore, error) {
	r.ID, r.State, r.Created = uuid.NewString(), cluster.CopyPending, time.Now().UTC()
	for _, part := range r.Parts {
		if part.Role != cluster.PartVolume {
			continue
		}
		v, err := Volumes.Get(tx, part.Volume)
		if err != nil {
			return r, err
		}
		if v.Restoring != "" {
			return r, Conflictf("volume %s is already being restored; wait until that has finished", VolumeName(v))
		}
		v.Restoring = r.ID
		if err := Volumes.Put(tx, v); err != nil {
			return r, err
		}
	}
	if r.Instance == "" {
		return r, Restores.Add(tx, r)
	}
	i, err := Instances.Get(tx, r.Instance)
	if err != nil {
		return r, err
	}
	if i.Restoring != "" {
		return r, Conflictf("instance %s is already being restored; wait until that has finished", i.Name)
	}
	i.Restoring = r.ID
	return r, errors.Join(Instances.Put(tx, i), Restores.Add(tx, r))
}
