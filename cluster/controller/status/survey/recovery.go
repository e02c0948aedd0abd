package survey

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/attention"
)

// recoveryOfVolume returns the way to get a lost volume back.
func (s Survey) recoveryOfVolume(v cluster.Volume) cluster.NextStep {
	c, err := subject.Backups{Store: s.Store}.OfVolume(v)
	return s.afterGrants(attention.Recovery("volume", state.VolumeName(v), s.copiesOf(subject.VolumeTarget(v), c, err)), v.Users()...)
}

// afterGrants adds to the advice to roll back that no node is left with the grants of the data's
// users.
func (s Survey) afterGrants(next cluster.NextStep, users ...string) cluster.NextStep {
	for _, id := range users {
		if i, _ := state.PeekInstance(s.Store, id); strings.HasPrefix(next.Command, "ciao rollback ") && state.WhyGrantsAreAway(s.Store, i) != "" {
			names := state.GrantsOfGroup(s.Store, i)
			next.Advice = fmt.Sprintf("No node with %s is left, so first have an operator run %s for one with the same files or device. %s",
				state.GrantsTitle(names), state.AddNodeCommand(s.Store, i.Tenant, names...), next.Advice)
			break
		}
	}
	return next
}

// copiesOf describes the result of choosing a backup for lost data.
func (s Survey) copiesOf(data subject.Target, chosen subject.Copy, err error) attention.Copies {
	partly, _ := errors.AsType[subject.PartlyRestoredError](err)
	deleted := subject.Backups{Store: s.Store}.Deleted(data)
	copies := attention.Copies{Backup: chosen.Title, Mixed: errors.Is(err, cluster.ErrConflict), Whole: partly.Command, Deleted: deleted}
	if data.Instance == nil && copies == (attention.Copies{}) {
		copies.Snapshot = s.snapshotInCeph(data.Volumes[0])
	}
	return copies
}

// snapshotInCeph names the newest snapshot that a local volume has from its time in Ceph, if any.
func (s Survey) snapshotInCeph(v cluster.Volume) string {
	var newest cluster.Snapshot
	for one := range state.Snapshots.By(s.Store, state.ByTenant, v.Tenant) {
		has := slices.ContainsFunc(one.Parts, func(p cluster.Part) bool { return p.Volume == v.ID })
		if has && one.State == cluster.CopyReady && one.Node == "" && one.Taken.After(newest.Taken) {
			newest = one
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
	copies := s.copiesOf(subject.Target{Instance: &i}, c, err)
	for d := range state.Deletions.By(s.Store, state.ByOriginal, i.ID) {
		if d.Superseded && i.LeftData != nil && i.LeftData.Node == d.Node && !s.isMissing(d.Node) {
			copies.Returned, copies.Cordoned = &d, s.cordoned(d.Node)
			copies.Ready = subject.IsHeld(i) && subject.CheckCanGet(s.Store, i, d) == nil
		}
	}
	return s.afterGrants(attention.Recovery("instance", i.Name, copies), i.ID)
}

// cordoned returns the name of a node that is connected and evacuated; otherwise "".
func (s Survey) cordoned(node string) string {
	if n, err := state.Nodes.Get(s.Store, node); err == nil && n.Evacuated && n.State != cluster.NodeMissing {
		return state.NodeName(n)
	}
	return ""
}
