package usecase

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// RestoreOf returns the id of the restore that an instance waits for; empty if there is none.
func (c *Controller) RestoreOf(i cluster.Instance) string {
	restore, _ := state.RestoreOf(c.store.Latest(), i)
	return restore.ID
}

// SourceOf returns the copy that a restore reads; zero if it is gone.
func (c *Controller) SourceOf(r cluster.Restore) subject.Copy {
	if source, err := subject.Get(c.store.Latest(), r.Source); err == nil {
		return source
	}
	return subject.Copy{}
}

// restoreVolume creates a volume from a tenant's snapshot or backup.
func restoreVolume(tx store.Tx, site state.Site, volume cluster.Volume, request VolumeRequest) (cluster.Volume, error) {
	from, err := subject.Find(tx, volume.Tenant, request.From)
	if err != nil {
		return volume, err
	}
	volume, _, err = subject.CreateVolume(tx, site, from, subject.VolumeOptions{
		NoBackup: request.NoBackup,
		Name:     volume.Name,
		Part:     request.Part,
		SizeMiB:  request.SizeMiB,
		Storage:  request.Storage,
		Project:  request.Project,
	})
	return volume, err
}
