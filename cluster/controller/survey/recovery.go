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
	copies := attention.Copies{Backup: c.Title, Mixed: errors.Is(err, cluster.ErrConflict), Deleted: s.deletedBackupOf(v.Tenant, v.LineageID())}
	return attention.Recovery("volume", state.VolumeName(v), copies)
}

// deletedBackupOf names the newest intact backup of a lineage that can be undeleted, if any.
func (s Survey) deletedBackupOf(tenant, lineage string) string {
	var newest cluster.Backup
	for b := range state.DeletedBackups.By(s.Store, state.ByLineage, state.LineageKey(tenant, lineage)) {
		if b.State == cluster.CopyDeleted && b.Reason == "" && b.Taken.After(newest.Taken) {
			newest = b
		}
	}
	return newest.Name
}

// recoveryOfInstance returns the first step to get an instance's lost data back.
func (s Survey) recoveryOfInstance(i cluster.Instance) cluster.NextStep {
	c, err := subject.Backups{Store: s.Store}.OfOwnData(i)
	whole := err == nil && subject.IsHeld(i) // one rollback restores its own data and its volumes
	for v := range state.Volumes.By(s.Store, state.ByInstance, i.ID) {
		if v.State == cluster.VolumeLost && !subject.Dispensable(v, i) && !(whole && subject.Writes(i.ID, v)) {
			return s.recoveryOfVolume(v)
		}
	}
	copies := attention.Copies{Backup: c.Title, Mixed: errors.Is(err, cluster.ErrConflict), Deleted: s.deletedBackupOf(i.Tenant, i.OwnLineage(cluster.Part{}))}
	for d := range state.Deletions.By(s.Store, state.ByOriginal, i.ID) {
		if d.Superseded && i.LeftData != nil && i.LeftData.Node == d.Node && !s.isMissing(d.Node) {
			copies.Returned, copies.Cordoned = &d, s.cordoned(d.Node)
			copies.Ready = subject.IsHeld(i) && subject.CheckCanGet(s.Store, i, d) == nil
		}
	}
	return attention.Recovery("instance", i.Name, copies)
}

// cordoned returns the name of a node that is connected and evacuated; otherwise "".
func (s Survey) cordoned(node string) string {
	if n, err := state.Nodes.Get(s.Store, node); err == nil && n.Evacuated && n.State != cluster.NodeMissing {
		return state.NodeName(n)
	}
	return ""
}
