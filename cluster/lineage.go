package cluster

import (
	"cmp"
	"time"
)

// A lineage identifies one piece of data over time: a volume, a root disk or a VOLUME directory. It
// begins when the data starts empty or as a new copy, and survives moves, updates, undeletions and
// restores. Lineages are opaque, and are compared only within a tenant. A row that stores none
// derives it from its id.

// LineageID returns the lineage of the volume's data.
func (v Volume) LineageID() string { return cmp.Or(v.Lineage, v.ID) }

// OwnLineages are the lineages of an instance's root disk or VOLUME directories.
type OwnLineages struct {
	Base  string            `json:"base,omitempty"`  // replaces the instance's id in derived lineages
	Parts map[string]string `json:"parts,omitempty"` // those that are not derived, by Part.Target
}

// LeftData records that an instance has left its root disk or VOLUME directories on a node.
type LeftData struct {
	Node     string      `json:"node"`
	Lineages OwnLineages `json:"lineages,omitzero"`
	// when it was released to start empty, because the node was lost and the data had no backup
	Lost time.Time `json:"lost,omitzero"`
}

// OwnLineage returns the lineage of the instance's VOLUME directory at p.Target, or of its root
// disk, which has no target.
func (i Instance) OwnLineage(p Part) string {
	return cmp.Or(i.Lineages.Parts[p.Target], cmp.Or(i.Lineages.Base, i.ID)+":"+p.Target)
}

// LineageOf returns the lineage of a part of the subject's copy. UEFI variables have none.
func (s Subject) LineageOf(p Part) string {
	switch {
	case p.Role == PartVolume:
		for _, v := range s.Volumes {
			if v.ID == p.Volume {
				return v.LineageID()
			}
		}
		return p.Volume
	case p.Role == PartVariables || s.Instance == nil:
		return ""
	}
	return s.Instance.OwnLineage(p)
}
