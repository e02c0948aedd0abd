package backup

import (
	"cmp"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// lineages is a sorted set.
type lineages []string

// lineagesOf returns the lineages of a backup's parts, or the subject's id if no part has one.
func lineagesOf(b cluster.Backup) (set lineages) {
	for _, p := range b.Parts {
		if lineage := b.Subject.LineageOf(p); lineage != "" {
			set = append(set, lineage)
		}
	}
	if _, id, _ := b.Subject.Identify(); len(set) == 0 {
		return lineages{id}
	}
	slices.Sort(set)
	return slices.Compact(set)
}

// key identifies a set in Backup.Orphaned.
func (l lineages) key() string {
	if len(l) == 1 {
		return l[0]
	}
	return uuid.NewSHA1(uuid.NameSpaceOID, []byte(strings.Join(l, "\x00"))).String()
}

func (l lineages) where(matches func(string) bool) lineages {
	return slices.DeleteFunc(slices.Clone(l), func(lineage string) bool { return !matches(lineage) })
}

func (l lineages) all(matches func(string) bool) bool {
	return !slices.ContainsFunc(l, func(lineage string) bool { return !matches(lineage) })
}

func (l lineages) has(lineage string) bool { return slices.Contains(l, lineage) }

// A series is the backups that contain all of a set of lineages. Retention applies within each.
type series struct {
	of      lineages
	backups []cluster.Backup // newest first
}

// census describes a tenant's current data, by lineage.
type census map[string]presence

type presence struct {
	exists  bool
	lost    bool     // with its node
	intact  bool     // it is neither lost, nor being restored
	users   []string // ids of instances
	writers []string // those users that can change it
}

func (c census) add(lineage string, p presence) {
	was := c[lineage]
	c[lineage] = presence{was.exists || p.exists, was.lost || p.lost, was.intact || p.intact, append(was.users, p.users...), append(was.writers, p.writers...)}
}

// censusOf finds a tenant's volumes, and those root disks and VOLUME directories that are in the
// backups, which are sorted newest first.
func censusOf(r store.Reader, tenant string, backups []cluster.Backup) census {
	c := census{}
	present := func(node string) bool { n := state.Nodes.Peek(r, node); return n != nil && !n.Lost() }
	for v := range state.Volumes.By(r, state.ByTenant, tenant) {
		lost := v.State == cluster.VolumeLost
		c.add(v.LineageID(), presence{
			exists:  true,
			lost:    lost,
			intact:  !lost && v.Made && v.State != cluster.VolumeDeleting && v.Restoring == "" && (v.Shared() || present(v.Node)),
			users:   v.Users(),
			writers: slices.DeleteFunc(v.Users(), func(id string) bool { return writes(id, v) == 0 }),
		})
	}
	places, saved, newest := map[cluster.Part]bool{}, map[string]bool{}, map[string]cluster.Backup{}
	for _, b := range slices.Backward(backups) {
		for _, p := range b.Parts {
			// Skip existing volumes, including those that inherited a directory's lineage.
			if lineage := b.Subject.LineageOf(p); lineage != "" && !c[lineage].exists {
				saved[lineage], places[cluster.Part{Target: p.Target}] = true, true
			}
		}
		if i := b.Subject.Instance; i != nil {
			newest[i.ID] = b
		}
	}
	for i := range state.Instances.By(r, state.ByTenant, tenant) {
		last, backedUp := newest[i.ID]
		if backedUp {
			c.add(i.ID, presence{exists: true}) // see lineagesOf
		}
		held, self := subject.IsHeld(i), []string{i.ID}
		if i.Kind != cluster.KindVM && i.ImageVolumes == cluster.NoImageVolumes && !held && i.Restoring == "" {
			continue
		}
		for place := range places {
			lineage := i.OwnLineage(place)
			// Only backups tell which VOLUME directories an instance has.
			if !saved[lineage] || backedUp && last.Subject.Instance.OwnLineage(place) == lineage && !lineagesOf(last).has(lineage) {
				continue
			}
			intact := !held && i.Restoring == "" && i.Desired != cluster.WantDeleted && i.ImageVolumes != cluster.CoveredImageVolumes && present(i.Node)
			c.add(lineage, presence{exists: true, lost: held, intact: intact, users: self, writers: self})
		}
	}
	return c
}

// alive reports whether data still exists and, if it has several lineages, belongs to one instance.
func (c census) alive(set lineages) bool {
	return len(set) == 1 && c[set[0]].exists || slices.ContainsFunc(c[set[0]].users, func(user string) bool {
		return set.all(func(lineage string) bool { return slices.Contains(c[lineage].users, user) })
	})
}

// seriesOf groups backups, which are sorted newest first. There is a series for each lineage, for
// each backup's set of lineages, and for each subset of it that one instance now writes to. Backups
// of single volumes therefore never displace the last one with an instance's data from one instant.
func (c census) seriesOf(backups []cluster.Backup) map[string]series {
	all, contents, holders := map[string]series{}, make([]lineages, len(backups)), map[string][]int{}
	for n, b := range backups {
		contents[n] = lineagesOf(b)
		for _, lineage := range contents[n] {
			holders[lineage] = append(holders[lineage], n)
		}
	}
	add := func(set lineages) {
		s, found := all[set.key()]
		if found {
			return
		}
		for _, n := range holders[set[0]] {
			if set.all(contents[n].has) {
				s.backups = append(s.backups, backups[n])
			}
		}
		all[set.key()] = series{set, s.backups}
	}
	seen := map[string]bool{}
	for _, set := range contents {
		if seen[set.key()] {
			continue
		}
		seen[set.key()] = true
		add(set)
		for _, lineage := range set {
			add(lineages{lineage})
			for _, writer := range c[lineage].writers {
				add(set.where(func(other string) bool { return slices.Contains(c[other].writers, writer) }))
			}
		}
	}
	return all
}

func newestFirst(a, b cluster.Backup) int {
	return cmp.Or(b.Taken.Compare(a.Taken), cmp.Compare(b.ID, a.ID))
}
