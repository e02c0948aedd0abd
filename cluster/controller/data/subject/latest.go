package subject

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// LatestRef is the name with which users select the result of [Latest].
const LatestRef = "latest"

// Latest chooses among the tenant's snapshots and backups, except the snapshots that rollbacks have
// made. If none has the target's lineage, it returns the newest copy of a namesake.
func Latest(r store.Reader, tenant string, t Target) (latest Copy, err error) {
	var all, namesakes []Copy
	for b := range state.Backups.By(r, state.ByTenant, tenant) {
		all = append(all, judged(r, b))
	}
	for s := range state.Snapshots.By(r, state.ByTenant, tenant) {
		if s.Restore == "" {
			all = append(all, FromSnapshot(s))
		}
	}
	sortNewestFirst(all)
	all = slices.DeleteFunc(all, func(c Copy) bool {
		restore, err := t.match(c)
		unusable := c.state != cluster.CopyReady || t.awayFrom(c, restore)
		if !unusable && err == nil && len(t.piecesIn(c)) == 0 {
			namesakes = append(namesakes, c)
		}
		return unusable
	})
	if t.Instance == nil && lacksData(t.Volumes[0]) {
		latest, err = chooseWithCompanions(r, t.Volumes[0], func(Target) []Copy { return all })
	} else {
		latest, err = choose(t, all)
	}
	switch {
	case errors.Is(err, ErrNoCopy) && len(namesakes) == 0:
		return latest, fmt.Errorf("%w: %s has no snapshot or backup that is ready", cluster.ErrNotFound, t.title())
	case errors.Is(err, ErrNoCopy):
		latest = newest(namesakes)
	case err != nil:
		return latest, err
	case len(namesakes) > 0 && namesakes[0].Taken.After(latest.Taken):
		latest.passOver(namesakes[0], "which has other data of the same name")
	}
	_, err = Get(r, latest.Source) // protects it
	return latest, err
}

// Backups chooses the backups from which lost data is recovered. It never matches by name, because
// a namesake has other data. Its methods return ErrNoCopy, or ErrConflict if data that belongs
// together was only backed up at different instants.
type Backups struct {
	Store store.Reader
	Only  func(cluster.Backup) bool // nil accepts all that are ready
}

// OfVolume returns the backup of a volume that also has the other data of its writer.
func (b Backups) OfVolume(v cluster.Volume) (Copy, error) {
	return chooseWithCompanions(b.Store, v, b.candidates)
}

// OfOwnData returns the backup of an instance's root disk or VOLUME directories that also has its
// volumes. UEFI variables alone do not count: a VM with its disks in Ceph must fail over.
func (b Backups) OfOwnData(i cluster.Instance) (Copy, error) {
	t := InstanceTarget(b.Store, i)
	has := func(c Copy) bool {
		return slices.ContainsFunc(c.Parts, func(p cluster.Part) bool { return t.Owns(c, p) })
	}
	copies := b.candidates(t)
	c, err := choose(t, copies)
	if !slices.ContainsFunc(copies, has) || err == nil && !has(c) {
		return Copy{}, ErrNoCopy
	}
	if err == nil && IsHeld(i) {
		err = t.checkCompanions(b.Store, c, ownData)
	}
	return c, err
}

// Deleted returns the name of the newest intact deleted backup of a volume, or of an instance's own
// data. It returns "" if none can be undeleted.
func (b Backups) Deleted(t Target) string {
	var newest cluster.Backup
	for _, key := range t.lineageKeys() {
		for backup := range state.DeletedBackups.By(b.Store, state.ByLineage, key) {
			usable := backup.State == cluster.CopyDeleted && backup.Reason == "" && len(t.piecesIn(FromBackup(backup))) > 0
			if usable && backup.Taken.After(newest.Taken) {
				newest = backup
			}
		}
	}
	return newest.Name
}

// Of returns the backup of the target's data, without considering other data of its writers.
func (b Backups) Of(t Target) (Copy, error) { return choose(t, b.candidates(t)) }

func (t Target) lineageKeys() (keys []string) {
	for _, v := range t.Volumes {
		keys = append(keys, state.LineageKey(v.Tenant, v.LineageID()))
	}
	if i := t.Instance; i != nil {
		keys = append(keys, state.LineageKey(i.Tenant, i.OwnLineage(cluster.Part{})))
		for _, lineage := range i.Lineages.Parts {
			keys = append(keys, state.LineageKey(i.Tenant, lineage))
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

func (b Backups) candidates(t Target) (copies []Copy) {
	seen := map[string]bool{}
	for _, key := range t.lineageKeys() {
		for backup := range state.Backups.By(b.Store, state.ByLineage, key) {
			if !seen[backup.ID] && backup.State == cluster.CopyReady && (b.Only == nil || b.Only(backup)) {
				seen[backup.ID], copies = true, append(copies, judged(b.Store, backup))
			}
		}
	}
	return copies
}

// chooseWithCompanions chooses a copy of a volume that also contains its writer's other data. Lost
// volumes are restored one by one, and must still come from one instant.
func chooseWithCompanions(r store.Reader, v cluster.Volume, candidates func(Target) []Copy) (Copy, error) {
	copies := candidates(VolumeTarget(v))
	best, err := choose(VolumeTarget(v), copies)
	if err != nil {
		return best, err
	}
	var groups []Target
	for _, id := range writersOf(v) {
		if i, found := state.PeekInstance(r, id); found && !Dispensable(v, i) {
			groups = append(groups, InstanceTarget(r, i))
		}
	}
	if len(groups) == 0 {
		if group := formerGroup(r, v, copies); !copiedAtRest(group, candidates(group)) {
			groups = append(groups, group)
		}
	}
	most := 1
	for _, group := range groups {
		c, err := choose(group, candidates(group))
		if err == nil && group.Instance != nil && lacksData(v) && len(groups) == 1 {
			err = group.checkCompanions(r, c, piece(v.ID))
		}
		if err != nil {
			return c, err
		}
		if pieces := group.piecesIn(c); len(pieces) > most && slices.Contains(pieces, piece(v.ID)) {
			best, most = c, len(pieces)
		}
	}
	return best, nil
}

// formerGroup groups a volume that has no writer, as after `compose down`, with the other volumes
// of its last writer. copies must be sorted newest first.
func formerGroup(r store.Reader, v cluster.Volume, copies []Copy) Target {
	group := VolumeTarget(v)
	add := func(other cluster.Volume) {
		known := slices.ContainsFunc(group.Volumes, func(v cluster.Volume) bool { return v.ID == other.ID })
		if !known && !other.NoBackup && other.State != cluster.VolumeDeleting && len(writersOf(other)) == 0 {
			group.Volumes = append(group.Volumes, other)
		}
	}
	for _, last := range v.Remembered() {
		wrote := func(m cluster.LastMount) bool { return m.Service == last.Service && !m.ReadOnly }
		for _, other := range state.VolumesLeftBy(r, v.Tenant, last.Project, last.Service) {
			if wrote(last) && slices.ContainsFunc(other.Remembered(), wrote) {
				add(other)
			}
		}
	}
	for _, c := range copies {
		part, found := c.partWith(v.LineageID())
		readOnly := func(old cluster.Volume) bool { return old.ID == part.Volume && !Writes(c.Subject.Instance.ID, old) }
		if !found || c.Subject.Instance == nil || slices.ContainsFunc(c.Subject.Volumes, readOnly) {
			continue
		}
		for _, old := range c.Subject.Volumes {
			now, exists := survivor(r, v.Tenant, old)
			if exists && now.LineageID() == old.LineageID() && Writes(c.Subject.Instance.ID, old) {
				add(now)
			}
		}
		break
	}
	return group
}

// copiedAtRest reports whether one run has made the newest copies of a group's volumes while no
// instance could write to them, which is as good as one instant.
func copiedAtRest(group Target, copies []Copy) bool {
	var first Copy
	for n, v := range group.Volumes {
		c, err := choose(VolumeTarget(v), copies)
		if n == 0 {
			first = c
		}
		written := slices.ContainsFunc(c.Subject.Volumes, func(old cluster.Volume) bool { return len(writersOf(old)) > 0 })
		if err == nil && (written || c.run == 0 || c.run != first.run || c.repository != first.repository) {
			return false
		}
	}
	return true
}

// judged returns a backup as a Copy that knows whether its repository is damaged.
func judged(r store.Reader, b cluster.Backup) Copy {
	c := FromBackup(b)
	c.damaged = c.damage(r) != ""
	return c
}

// damage returns a warning if the copy is in a damaged repository.
func (c Copy) damage(r store.Reader) string {
	if c.repository == "" {
		return ""
	}
	repository := state.Repositories.Peek(r, c.repository)
	if repository == nil || repository.Damage == "" {
		return ""
	}
	return fmt.Sprintf("repository %s is damaged; if the restore of %s fails, roll back to another backup by its name", repository.Name, c.Title)
}
