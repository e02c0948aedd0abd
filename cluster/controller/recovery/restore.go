package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/subject"
	"github.com/ciaocloud/ciao/cluster/store"
)

// refusedError fails the transaction of a restore that cannot begin.
type refusedError struct{ error }

var (
	errNoBackup = errors.New("it has no backup")
	errLeftOut  = errors.New("it has `backup: false`, so any backup of it is outdated; `ciao rollback` can restore one")
)

// LatestBackup returns the [subject.Newest] ready backup of a volume, or of an instance's own data.
// It matches only by id, because a deleted volume of the same name had different data. If parent is
// the id of a cluster repository, its backups are preferred, because a tenant may have deleted the
// others since the archive was saved.
func LatestBackup(r store.Reader, tenant, id, parent string) (latest subject.Copy, found bool) {
	var all, preferred []subject.Copy
	for b := range state.Backups.By(r, state.ByOriginal, id) {
		own := b.Subject.Instance != nil && b.Subject.Instance.ID == id
		contains := slices.ContainsFunc(b.Parts, func(p cluster.Part) bool {
			return p.Role == cluster.PartVolume && p.Volume == id || p.Role != cluster.PartVolume && own
		})
		if b.State != cluster.CopyReady || b.Tenant != tenant || !contains {
			continue
		}
		if all = append(all, subject.FromBackup(b)); parent == "" {
			continue
		}
		if repository, _ := state.Repositories.Get(r, b.Repository); repository.Parent == parent {
			preferred = append(preferred, subject.FromBackup(b))
		}
	}
	if len(preferred) > 0 {
		all = preferred
	}
	return subject.Newest(r, all)
}

// rollBack starts restoring a target from the latest backup of a volume or instance, using the
// parts that wanted accepts. If it cannot, it returns the cause and changes nothing.
func (s *step) rollBack(tenant, id string, target subject.Target, wanted func(cluster.Part) bool) (cause, err error) {
	source, found := LatestBackup(s.tx, tenant, id, s.parent)
	if !found || s.refusal != nil {
		return cmp.Or(s.refusal, errNoBackup), nil
	}
	if _, err = state.Backups.Get(s.tx, source.Source.Backup); err != nil { // protects it
		return nil, err
	}
	source.Parts = slices.DeleteFunc(slices.Clone(source.Parts), func(p cluster.Part) bool { return !wanted(p) })
	r, err := subject.Rollback(s.tx, target, source, subject.RollbackOptions{Discard: true})
	if err != nil {
		return nil, refusedError{fmt.Errorf("%s cannot be restored: %w", source.Title, err)}
	}
	return nil, s.track(r, source.Taken)
}

// track stores a restore as part of the node's recovery. taken is the time of its backup.
func (s *step) track(r cluster.Restore, taken time.Time) error {
	s.restored, s.begun = taken, r.ID
	if s.node != "" && !slices.Contains(r.LostNodes, s.node) {
		r.LostNodes = append(slices.Clip(r.LostNodes), s.node)
	}
	return state.Restores.Put(s.tx, r)
}

// giveUp reports data as not restored.
func (s *step) giveUp(data, tenant string, cause error) {
	owner, _ := state.Tenants.Get(s.tx, tenant)
	s.unrestored = append(s.unrestored, fmt.Sprintf("%s of tenant %s: %v", data, cmp.Or(owner.Name, tenant), cause))
}

// dispensableLast orders volumes for restoreVolume. A restore recreates the dispensable volumes of
// its instances, so those must not be reported as lost before it.
func dispensableLast(r store.Reader, volumes iter.Seq[cluster.Volume]) (ids []string) {
	var last []string
	for v := range volumes {
		if i, _ := state.PeekInstance(r, v.Instance); subject.Dispensable(v, i) {
			last = append(last, v.ID)
		} else {
			ids = append(ids, v.ID)
		}
	}
	return append(ids, last...)
}

// restoreVolume rolls a lost volume back, which starts its failed instances again.
func (s *step) restoreVolume(id string) error {
	v, err := state.Volumes.Get(s.tx, id)
	if err != nil || v.Node != s.node || v.State != cluster.VolumeLost {
		return nil
	}
	cause := errLeftOut
	if !v.NoBackup && !subject.UsersOptedOut(v, s.instance) {
		if cause, err = s.rollBack(v.Tenant, id, subject.VolumeTarget(v), func(p cluster.Part) bool { return p.Volume == id }); err != nil {
			return err
		}
	}
	if cause != nil {
		s.giveUp("volume "+state.VolumeName(v), v.Tenant, cause)
	}
	for _, user := range v.Users() {
		err = errors.Join(err, s.failWithoutVolume(user))
	}
	return err
}

// failWithoutVolume fails a pending instance that has a lost volume.
func (s *step) failWithoutVolume(id string) error {
	volume := lostVolume(s.tx, id, s.node)
	if i, _ := state.PeekInstance(s.tx, id); volume == "" || i.State != cluster.Pending || i.Node != "" {
		return nil
	}
	i, err := state.Instances.Get(s.tx, id) // protects it
	if err != nil {
		return err
	}
	state.Enter(&i, cluster.Failed, "volume "+volume+" is lost", s.now)
	return state.Instances.Put(s.tx, i)
}

// restoreOwn rolls back the own data of an instance that was released from the node. data describes
// that data, if the instance is known to have had any. Without a backup the instance is stopped, so
// that only a user can start it empty.
func (s *step) restoreOwn(i cluster.Instance, data string) error {
	if i.Desired == cluster.WantDeleted || i.Retired || i.Job != "" || s.resumes(i.Restoring) {
		return nil
	}
	uncovered := ownParts(s.tx, i.ID)
	b, found := LatestBackup(s.tx, i.Tenant, i.ID, s.parent)
	cause := errNoBackup
	switch {
	case found && subject.OptedOut(i) && slices.ContainsFunc(b.Parts, uncovered):
		cause = errLeftOut
	case found && slices.ContainsFunc(b.Parts, uncovered):
		var err error
		if cause, err = s.rollBack(i.Tenant, i.ID, subject.Target{Instance: &i}, uncovered); cause == nil {
			return cmp.Or(err, s.failWithoutVolume(i.ID))
		}
	case data == "", i.Kind == cluster.KindContainer && found: // volumes cover its directories now
		return nil
	}
	data = "the " + cmp.Or(data, "data")
	s.giveUp(data+" of instance "+i.Name, i.Tenant, cause)
	reason := fmt.Sprintf("%s was lost with node %s, and %v; `ciao start instance %s` starts it without that data", data, s.name, cause, i.Name)
	return s.stop(i, reason)
}

// ownParts returns a filter for the parts of an instance's own data that no volume covers now.
func ownParts(r store.Reader, instance string) func(cluster.Part) bool {
	mounts := state.MountsOf(r, instance)
	return func(p cluster.Part) bool {
		covers := func(m state.Mount) bool { return p.Target != "" && m.Place.Target == p.Target }
		return p.Role != cluster.PartVolume && !slices.ContainsFunc(mounts, covers)
	}
}

// stranded lists the instances that an earlier Abandon released, and that still wait for a lost
// volume, or are held without the backed-up data that they had on the node.
func (l *loss) stranded(r store.Reader) (ids []string) {
	for i := range state.Instances.All(r) {
		if !subject.IsHeld(i) {
			continue
		}
		if b, found := ownBackup(r, i); found && cmp.Or(subject.InterruptedOn(i), b.Subject.Instance.Node) == l.node {
			ids = append(ids, i.ID)
		}
	}
	for v := range state.Volumes.By(r, state.ByNode, l.node) {
		if v.State == cluster.VolumeLost {
			ids = append(ids, v.Users()...)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// restoreStranded restores the own data of a stranded instance, before its restored volumes allow
// it to start.
func (s *step) restoreStranded(id string) error {
	i, err := state.Instances.Get(s.tx, id)
	if err != nil || i.Node != "" || i.Restoring != "" {
		return nil
	}
	var data string
	if i.Kind == cluster.KindVM && !i.Spec.BootsFromVolume() {
		data = "disk"
	}
	return s.restoreOwn(i, data)
}

func (s *step) instance(id string) cluster.Instance {
	i, _ := state.PeekInstance(s.tx, id)
	return i
}

// scratch reports whether a volume is ephemeral, and needs no backup to recreate its initial
// content.
func (s *step) scratch(v cluster.Volume) bool {
	return v.Ephemeral && v.Source == "" && !subject.ReplacesRootDisk(v, s.instance(v.Instance))
}

// recreatable reports whether a volume is ephemeral, and any node can recreate its initial content.
func (s *step) recreatable(v cluster.Volume) bool {
	if !s.scratch(v) || v.Instance == "" || v.Restoring != "" || !state.Losable(v) && v.State != cluster.VolumeLost {
		return false
	}
	return v.Image == nil || state.Images.Has(s.tx, v.Image.ID)
}

// resumes reports whether an unfinished restore can continue on another node: it fetches a backup
// for targets that had no data anyway.
func (s *step) resumes(id string) bool {
	if id == "" {
		return false
	}
	r, err := state.Restores.Get(s.tx, id)
	return err == nil && r.Source.Backup != "" && !r.Intact
}

// interrupted lists the unfinished restores whose source or targets are on the node.
func (l *loss) interrupted(r store.Reader) (ids []string) {
	for restore := range state.Restores.All(r) {
		if restore.Finished.IsZero() && restore.Node == l.node {
			ids = append(ids, restore.ID)
		}
	}
	for v := range state.Volumes.By(r, state.ByNode, l.node) {
		ids = append(ids, v.Restoring)
	}
	for i := range state.Instances.By(r, state.ByNode, l.node) {
		ids = append(ids, i.Restoring)
	}
	ids = slices.DeleteFunc(ids, func(id string) bool { return id == "" })
	slices.Sort(ids)
	return slices.Compact(ids)
}

// interruptRestore lets a restore continue elsewhere, or fails it so that its targets keep waiting.
func (s *step) interruptRestore(id string) error {
	r, err := state.Restores.Get(s.tx, id)
	switch {
	case err != nil || !r.Finished.IsZero():
		return nil
	case s.resumes(id):
		r.State, r.Node, r.Reason, r.Progress = cluster.CopyPending, "", "", cluster.CopyProgress{}
		b, _ := state.Backups.Get(s.tx, r.Source.Backup)
		return s.track(r, b.Taken)
	default:
		r.State, r.Intact, r.Reason = cluster.CopyFailed, false, "node "+s.name+" was lost"
	}
	return state.Restores.Put(s.tx, r)
}
