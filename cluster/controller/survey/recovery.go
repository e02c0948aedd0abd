package survey

import (
	"errors"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/attention"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/subject"
)

// recoveryOfVolume returns the way to get a lost volume back.
func (s Survey) recoveryOfVolume(v cluster.Volume) cluster.NextStep {
	c, err := subject.Backups{Store: s.Store}.OfVolume(v)
	return attention.Recovery("volume", state.VolumeName(v), attention.Copies{Backup: c.Title, Mixed: errors.Is(err, cluster.ErrConflict)})
}

// recoveryOfInstance returns the first step to get an instance's lost data back.
func (s Survey) recoveryOfInstance(i cluster.Instance) cluster.NextStep {
	for v := range state.Volumes.By(s.Store, state.ByInstance, i.ID) {
		if v.State == cluster.VolumeLost && !subject.Dispensable(v, i) {
			return s.recoveryOfVolume(v)
		}
	}
	c, err := subject.Backups{Store: s.Store}.OfOwnData(i)
	copies := attention.Copies{Backup: c.Title, Mixed: errors.Is(err, cluster.ErrConflict)}
	for d := range state.Deletions.By(s.Store, state.ByOriginal, i.ID) {
		if d.Superseded && i.LeftData != nil && i.LeftData.Node == d.Node && !s.isMissing(d.Node) {
			copies.Returned = &d
		}
	}
	return attention.Recovery("instance", i.Name, copies)
}
