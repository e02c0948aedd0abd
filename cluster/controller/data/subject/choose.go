package subject

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// ErrNoCopy means that no copy has the lineage of any of a target's data.
var ErrNoCopy = errors.New("it has no backup")

// damageMargin limits how much older a copy may be and still be preferred to a backup in a damaged
// repository. It is short because that backup is often intact, and a corrupt one fails to restore
// with an error.
const damageMargin = 15 * time.Minute

// A piece is the id of one of a target's volumes, or ownData.
type piece string

// ownData is an instance's root disk or VOLUME directories, which are always copied together.
const ownData piece = ""

// choose returns the newest copy that has all of a target's writable data from one instant,
// whatever its subject was. It ignores data that has no copy at all. If each copy lacks something,
// it returns ErrConflict. It is pure, except that it sorts copies.
func choose(t Target, copies []Copy) (Copy, error) {
	sortNewestFirst(copies)
	var related []Copy
	var needed []piece
	for _, c := range copies {
		if pieces := t.piecesIn(c); len(pieces) > 0 {
			related, needed = append(related, c), append(needed, pieces...)
		}
	}
	slices.Sort(needed)
	needed = slices.Compact(needed)
	complete := slices.DeleteFunc(slices.Clone(related), func(c Copy) bool { return len(t.missingFrom(c, needed)) > 0 })
	switch {
	case len(related) == 0:
		return Copy{}, ErrNoCopy
	case len(complete) == 0:
		return Copy{}, t.mixedError(related, needed)
	}
	chosen := newest(complete)
	if newer := related[0]; newer.Taken.After(complete[0].Taken) {
		chosen.passOver(newer, "which lacks "+t.nameOf(t.missingFrom(newer, needed)[0]))
	}
	return chosen, nil
}

func sortNewestFirst(copies []Copy) {
	sorting.SortStable(copies, func(a, b Copy) int { return b.Taken.Compare(a.Taken) })
}

// newest returns the first of sorted copies. If its repository is damaged, it prefers a copy that
// is almost as recent.
func newest(copies []Copy) Copy {
	for n, c := range copies {
		if copies[0].Taken.Sub(c.Taken) <= damageMargin && !c.damaged {
			if n > 0 {
				c.passOver(copies[0], "whose repository is damaged")
			}
			return c
		}
	}
	return copies[0]
}

func (c *Copy) passOver(newer Copy, why string) {
	c.warnings = append(slices.Clip(c.warnings), fmt.Sprintf("%s is used instead of the newer %s, %s", c.Title, newer.Title, why))
}

// piecesIn returns the pieces of the target that a copy contains, matched by lineage.
func (t Target) piecesIn(c Copy) (pieces []piece) {
	for _, v := range t.Volumes {
		if _, found := c.partWith(t.lineageOf(v)); found && t.needs(v) {
			pieces = append(pieces, piece(v.ID))
		}
	}
	if slices.ContainsFunc(c.Parts, func(p cluster.Part) bool { return t.Owns(c, p) && t.covering(p) < 0 }) {
		pieces = append(pieces, ownData)
	}
	return pieces
}

// needs reports whether a volume must be from the same instant as the target's other data.
func (t Target) needs(v cluster.Volume) bool {
	return t.Instance == nil || Writes(t.Instance.ID, v) && !Dispensable(v, *t.Instance)
}

// missingFrom returns the pieces that a copy should have, but lacks.
func (t Target) missingFrom(c Copy, needed []piece) []piece {
	present, then := t.piecesIn(c), c.Subject.Instance
	return slices.DeleteFunc(slices.Clone(needed), func(p piece) bool {
		switch {
		case slices.Contains(present, p):
			return true
		case then == nil:
			return false
		case p == ownData: // its image may no longer have a VOLUME
			return then.ID == t.Instance.ID && then.Bound && !hasOwnData(*then)
		}
		// A run backs up a volume with only one of its writers.
		return slices.ContainsFunc(c.Subject.Volumes, func(old cluster.Volume) bool {
			return old.LineageID() == t.volume(p).LineageID() && max(len(writersOf(old)), len(writersOf(t.volume(p)))) > 1
		})
	})
}

// mixedError lists the newest copy of each piece. The suggested command restores a lost volume
// first, if there is one, because the instance cannot be rolled back without it.
func (t Target) mixedError(related []Copy, needed []piece) error {
	var list []string
	var command string
	for _, p := range needed {
		c := related[slices.IndexFunc(related, func(c Copy) bool { return slices.Contains(t.piecesIn(c), p) })]
		list = append(list, t.nameOf(p)+" is in "+c.Title)
		if p == ownData {
			command = "rollback " + t.title() + " --to " + c.ref()
		} else if command == "" || t.volume(p).State == cluster.VolumeLost {
			command = "rollback " + t.nameOf(p) + " --to " + c.ref()
		}
	}
	return state.Conflictf("no copy has all of the data from one instant (%s); if the application tolerates that, restore each by name, beginning with `ciao %s`",
		strings.Join(list, ", "), command)
}

// ref is the unambiguous name of a snapshot or backup in a command.
func (c Copy) ref() string { return strings.Replace(c.Title, " ", "/", 1) }

func (t Target) volume(p piece) cluster.Volume {
	return t.Volumes[slices.IndexFunc(t.Volumes, func(v cluster.Volume) bool { return piece(v.ID) == p })]
}

func (t Target) nameOf(p piece) string {
	switch {
	case p != ownData:
		return "volume " + state.VolumeName(t.volume(p))
	case t.Instance.Kind == cluster.KindVM:
		return "the root disk"
	}
	return "the VOLUME data"
}

// Writes reports whether an instance can write to a volume.
func Writes(instance string, v cluster.Volume) bool {
	return slices.ContainsFunc(v.PlacesIn(instance), func(p cluster.VolumePlace) bool { return !p.ReadOnly })
}

func writersOf(v cluster.Volume) []string {
	return slices.DeleteFunc(v.Users(), func(id string) bool { return !Writes(id, v) })
}
