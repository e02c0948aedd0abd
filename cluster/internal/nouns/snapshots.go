package nouns

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Snapshots are copies of data beside their originals.
var Snapshots = Noun[api.Snapshot]{
	Plural: "snapshots",
	Name:   func(s api.Snapshot) string { return s.Name },
	Tenant: func(s api.Snapshot) string { return s.Tenant },
	Order: func(a, b api.Snapshot) int {
		return cmp.Or(compareNames(a.SubjectName, b.SubjectName), a.Created.Compare(b.Created), compareNames(a.Name, b.Name))
	},
	Columns:  "name, state, of, size, age, id, reason",
	Details:  "name, state, of, parts, size, taken, pause, progress, warnings, node, move, tenant, created, id, reason",
	Optional: "pause, progress, warnings, move",
	Values: map[string]func(api.Snapshot) string{
		"of":       func(s api.Snapshot) string { return s.SubjectKind + " " + cmp.Or(s.SubjectName, s.SubjectID) },
		"parts":    func(s api.Snapshot) string { return partNames(s.Parts) },
		"size":     func(s api.Snapshot) string { return Size(s.SizeMiB << 20) },
		"pause":    func(s api.Snapshot) string { return pauseText(s.Pause) },
		"reason":   func(s api.Snapshot) string { return orMoving(s.Reason, s.Move) },
		"progress": func(s api.Snapshot) string { return ProgressText(s.Progress) },
		"warnings": func(s api.Snapshot) string { return strings.Join(s.Warnings, "; ") },
		"age":      func(s api.Snapshot) string { return Age(s.Created) },
	},
	Keys:   map[string]func(api.Snapshot) int64{"size": func(s api.Snapshot) int64 { return s.SizeMiB }},
	List:   (*client.Client).Snapshots,
	Get:    (*client.Client).GetSnapshot,
	Remove: (*client.Client).DeleteSnapshot,

	Attention: func(s api.Snapshot) *cluster.Concern { return s.Attention },
}

// Restores put the data of copies into volumes and instances.
var Restores = Noun[api.Restore]{
	Plural:   "restores",
	Name:     func(r api.Restore) string { return r.ID },
	Tenant:   func(r api.Restore) string { return r.Tenant },
	Order:    func(a, b api.Restore) int { return a.Created.Compare(b.Created) },
	Columns:  "from, target, state, parts, progress, age, id, reason",
	Details:  "from, target, state, taken, parts, instance, kept, progress, warnings, tenant, created, id, reason",
	Optional: "instance, kept, progress, warnings",
	Values: map[string]func(api.Restore) string{
		"parts":    func(r api.Restore) string { return partNames(r.Parts) },
		"progress": func(r api.Restore) string { return ProgressText(r.Progress) },
		"warnings": func(r api.Restore) string { return strings.Join(r.Warnings, "; ") },
		"age":      func(r api.Restore) string { return Age(r.Created) },
	},
	List: (*client.Client).Restores,
	Get:  (*client.Client).Restore,

	Attention: func(r api.Restore) *cluster.Concern { return r.Attention },
}

// ProgressText formats the progress of a copy; empty if it is unknown.
func ProgressText(p cluster.CopyProgress) string {
	switch {
	case p.Total > 0:
		return fmt.Sprintf("%s, %d%% of %s", p.Step, min(100, 100*p.Done/p.Total), Size(p.Total))
	case p.Done > 0:
		return p.Step + ", " + Size(p.Done)
	}
	return p.Step
}

func pauseText(pause cluster.Duration) string {
	if pause == 0 {
		return ""
	}
	return max(time.Millisecond, time.Duration(pause).Round(time.Millisecond)).String()
}

// PartName names a part of a copy as --part takes it.
func PartName(p cluster.Part) string { return cmp.Or(p.Name, p.Target, p.Volume, string(p.Role)) }

func partNames(parts []cluster.Part) string {
	names := make([]string, len(parts))
	for n, p := range parts {
		names[n] = PartName(p)
	}
	return strings.Join(names, ", ")
}
