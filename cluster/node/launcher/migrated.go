package launcher

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
)

// arrived describes the live migration by which a VM came to the node.
type arrived struct {
	Generation uint64 `json:"generation"` // in which it continues
	// by volume in shared storage: the clients of the migration's source
	Holders map[string][]string `json:"holders,omitempty"`
	// the record has the tokens of that generation, from its Start
	Started bool `json:"started,omitempty"`
}

// resumeLimit bounds resumeToStop, before the time scale. It is part of the stop's deadline.
const resumeLimit = 15 * time.Second

// resumeToStop resumes a guest that is still paused after a live migration, so that it can shut
// down. After an error, the stop kills it.
func (j *job) resumeToStop(ctx context.Context) error {
	r := &j.record
	holder, able := j.driver.(interface{ HasPausedArrival(id string) bool })
	if !able || r.Want != cluster.WantStopped || j.grace() <= time.Duration(cluster.AtOnce) || !holder.HasPausedArrival(r.ID) {
		return nil
	}
	shared := slices.ContainsFunc(r.Volumes, func(v payload.Volume) bool { return v.Storage == cluster.StorageCeph })
	if r.Arrived.Generation != r.Generation || shared && !r.Arrived.Started {
		return errors.New("the stop came before the node could take over its volumes")
	}
	ctx, cancel := context.WithTimeout(ctx, j.launcher.config.scaled(resumeLimit))
	defer cancel()
	if err := errors.Join(j.takeVolumes(ctx), j.markUsed(r.Volumes)); err != nil {
		return err
	}
	return j.startCarrier(ctx)
}

// takeOverFromSource transfers a volume in shared storage from the source of a live migration to
// this node. It returns false, and does nothing, unless the paused guest has the volume open.
func (j *job) takeOverFromSource(ctx context.Context, v payload.Volume, status func() (driver.Status, error)) (bool, error) {
	holders, migrated := j.record.Arrived.Holders[v.ID]
	successor, able := j.launcher.config.Ceph.(storage.Successor)
	if !migrated || !able || j.record.Arrived.Generation != j.record.Generation {
		return false, nil
	}
	now, err := status()
	if err != nil || now.Condition != driver.Created {
		return false, err
	}
	return true, cluster.Wrap(successor.Succeed(ctx, v.ID, v.Token, holders), "volume %s", v.Name)
}
