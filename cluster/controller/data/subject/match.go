package subject

import (
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

func sameVolume(a, b cluster.Volume) bool { return a.ID == b.ID || a.Name != "" && a.Name == b.Name }

// isOf reports whether a copy is of the target, or of a predecessor with its name.
func (t Target) isOf(c Copy) bool {
	if old := c.Subject.Instance; t.Instance != nil {
		return old != nil && (old.ID == t.Instance.ID || old.Name == t.Instance.Name)
	}
	return slices.ContainsFunc(c.Subject.Volumes, func(old cluster.Volume) bool { return sameVolume(old, t.Volumes[0]) })
}

// predecessor returns the volume of a copy that corresponds to one of the target: the same one, one
// with its name, or an unnamed one that an earlier instance had in its place.
func (t Target) predecessor(c Copy, v cluster.Volume) (cluster.Volume, bool) {
	for _, alike := range []func(cluster.Volume) bool{
		func(old cluster.Volume) bool { return old.ID == v.ID },
		func(old cluster.Volume) bool { return sameVolume(old, v) },
		func(old cluster.Volume) bool {
			if t.Instance == nil || t.Instance.ID == c.Subject.Instance.ID || old.Name != "" || v.Name != "" {
				return false
			}
			then, now := placeIn(old, c.Subject.Instance), placeIn(v, t.Instance)
			kept := slices.ContainsFunc(t.Volumes, func(other cluster.Volume) bool { return other.ID == old.ID })
			return !kept && then.Target == now.Target && (now.Target != "" || then.Number == now.Number)
		},
	} {
		if at := slices.IndexFunc(c.Subject.Volumes, alike); at >= 0 {
			return c.Subject.Volumes[at], true
		}
	}
	return cluster.Volume{}, false
}

// partFor returns the part of a copy that has a volume's lineage, or else that of its predecessor.
func (t Target) partFor(c Copy, v cluster.Volume) (cluster.Part, bool) {
	if part, found := c.partWith(t.lineageOf(v)); found || !t.isOf(c) {
		return part, found
	}
	old, _ := t.predecessor(c, v)
	if slices.ContainsFunc(t.Volumes, func(other cluster.Volume) bool { return other.ID != v.ID && other.LineageID() == old.LineageID() }) {
		return cluster.Part{}, false
	}
	return c.partOf(old.ID)
}

// checkSubject refuses the copy of another subject, unless it has all of the target's data.
func (t Target) checkSubject(c Copy) error {
	pieces := t.piecesIn(c)
	switch {
	case t.isOf(c), slices.Contains(pieces, ownData):
		return nil
	case len(pieces) == 0:
		noun := "volume"
		if t.Instance != nil && c.Subject.Instance != nil {
			noun = "instance"
		}
		return fmt.Errorf("%w: %s is not a copy of %s; to use its data, run `ciao create %s --from`", cluster.ErrInvalid, c.Title, t.title(), noun)
	case t.Instance == nil:
		return nil
	}
	lacks := func(v cluster.Volume) bool { return v.Made && t.needs(v) && !slices.Contains(pieces, piece(v.ID)) }
	if i := *t.Instance; hasOwnData(i) || IsHeld(i) || i.Restoring != "" || slices.ContainsFunc(t.Volumes, lacks) {
		return fmt.Errorf("%w: %s has only some of the data of %s; to restore just that, run `ciao rollback %s --to %s`",
			cluster.ErrInvalid, c.Title, t.title(), t.nameOf(pieces[0]), c.ref())
	}
	return nil
}

// matching maps the parts of a copy to a target's volumes and own data.
type matching struct {
	Target
	c       Copy
	restore cluster.Restore
	used    map[cluster.Part]bool
}

// match returns the restore of a copy to the target. It is pure.
func (t Target) match(c Copy) (cluster.Restore, error) {
	if err := t.checkSubject(c); err != nil {
		return cluster.Restore{}, err
	}
	m := matching{Target: t, c: c, restore: cluster.Restore{Lineages: map[string]string{}}, used: map[cluster.Part]bool{}}
	for _, v := range t.Volumes {
		if err := m.addVolume(v); err != nil {
			return m.restore, err
		}
	}
	if t.Instance != nil && (t.isOf(c) || slices.Contains(t.piecesIn(c), ownData)) {
		if err := m.addOwnData(); err != nil {
			return m.restore, err
		}
	}
	switch {
	case len(m.restore.Parts) > 0:
		return m.restore, nil
	case len(m.restore.Warnings) > 0:
		return m.restore, state.Conflictf("%s would restore nothing of %s: %s", c.Title, t.title(), m.restore.Warnings[0])
	}
	return m.restore, state.Conflictf("%s holds none of the data of %s", c.Title, t.title())
}

func (m *matching) warn(format string, arguments ...any) {
	if warning := fmt.Sprintf(format, arguments...); !slices.Contains(m.restore.Warnings, warning) {
		m.restore.Warnings = append(m.restore.Warnings, warning)
	}
}

// warnOfNamesake warns that data was matched by name. It is silent for deletions, because
// `undelete --replace` is meant to match by name.
func (m *matching) warnOfNamesake(title string) {
	if m.c.Source.Deletion == "" {
		m.warn("%s is matched by its name: %s has the data of an earlier one", title, m.c.Title)
	}
}

func (m *matching) addVolume(v cluster.Volume) error {
	c, name, lost := m.c, state.VolumeName(v), v.State == cluster.VolumeLost
	part, copied := m.partFor(c, v)
	copied, m.used[part] = copied && !m.used[part], true
	// Skip a read-only volume, unless it lacks its data and has no writer to restore it with.
	stays := m.Instance != nil && !Writes(m.Instance.ID, v) && (v.Made && !lost && v.Restoring == "" || len(writersOf(v)) > 0)
	switch {
	case !copied && lost && !v.Ephemeral && !v.NoBackup && m.Instance != nil && IsHeld(*m.Instance): // a service cannot detach it
		m.warn("volume %s is lost, and %s does not hold it; the instance starts only when that is restored or no longer mounted", name, c.Title)
		return nil
	case !copied && lost && !v.Ephemeral && !v.NoBackup:
		return state.Conflictf("volume %s is lost, and %s does not hold it; restore or detach that volume first", name, c.Title)
	case stays && lost && !v.Ephemeral && !v.NoBackup:
		return state.Conflictf("volume %s is lost, and another instance writes to it; first run `ciao rollback volume %[1]s --to latest`", name)
	case !copied, stays:
		switch {
		case !v.Made || v.Ephemeral || lost:
		case stays:
			m.warn("volume %s is not restored, because it is mounted read-only", name)
		default:
			m.warn("volume %s is not restored, because %s does not hold it", name, c.Title)
		}
		return nil
	case v.Content != "" && v.Content != part.Content:
		return fmt.Errorf("%w: volume %s cannot hold the %s in %s", cluster.ErrInvalid, name, part.Content, c.Title)
	case c.Source.Backup == "" && v.Content == "" && v.Storage == "":
		v.Storage = part.Storage
	case c.Source.Snapshot != "" && part.Content == cluster.ContentFiles: // nodes copy files between storages
	case c.Source.Backup == "" && v.Shared() == c.local(part):
		return fmt.Errorf("%w: volume %s and %s are in different storages; use `ciao create volume --from`", cluster.ErrInvalid, name, c.Title)
	}
	if least := c.leastMiBIn(v, part); least > v.SizeMiB {
		m.warn("volume %s grows from %d to %d MiB, the full size of its data in %s", name, v.SizeMiB, least, c.Title)
		v.SizeMiB = least
	}
	if lineage := c.Subject.LineageOf(part); lineage != v.LineageID() {
		if m.restore.Lineages[v.ID] = lineage; lineage != m.lineageOf(v) && !v.Ephemeral {
			m.warnOfNamesake("volume " + name)
		}
	}
	m.restore.Parts = append(m.restore.Parts, into(part, v))
	return nil
}

func (m *matching) addOwnData() error {
	c, i := m.c, *m.Instance
	c.Parts = slices.DeleteFunc(slices.Clone(c.Parts), func(p cluster.Part) bool { return m.used[p] })
	own, err := c.ownParts(i.Spec)
	for _, part := range own {
		switch covering := m.covering(part); {
		case covering >= 0:
			m.warn("%s is not restored, because volume %s covers it now", part.Target, state.VolumeName(m.Volumes[covering]))
			continue
		case part.Role == cluster.PartRootDisk && c.leastMiB(part) > RootDiskMiB(i):
			return state.Conflictf("the root disk in %s has %d MiB; first run `ciao update instance %s --disk-mib %[2]d`", c.Title, c.leastMiB(part), i.Name)
		case part.Role == cluster.PartRootDisk:
			part.SizeMiB = RootDiskMiB(i)
		}
		if lineage := c.Subject.LineageOf(part); lineage != "" && lineage != i.OwnLineage(part) {
			m.restore.Lineages[part.Target] = lineage
			m.warnOfNamesake(m.title())
		}
		m.restore.Instance, m.restore.Parts = i.ID, append(m.restore.Parts, part)
	}
	for _, part := range c.Parts {
		if !isOwn(part) {
			m.warn("volume %s is not restored, because the instance no longer has it", PartName(part))
		}
	}
	return err
}
