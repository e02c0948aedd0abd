package space

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// MaxReported limits the number of volumes, and of instances, in a report, so that it fits in one
// frame with the other statistics. Each entry takes up to 90 bytes.
const MaxReported = 1000

// Report returns the last measurement. A nil monitor has none.
func (m *Monitor) Report() cluster.Space {
	s := m.last()
	if s.disks == nil {
		return cluster.Space{}
	}
	report := cluster.Space{Volumes: map[string]cluster.DataUse{}, Instances: map[string]cluster.DataUse{}, StagingMiB: s.stagingMiB}
	used, copied := map[string]int64{}, map[string]int64{} // on all disks
	for _, f := range s.disks {
		filling := diskAt(f.Path).filling()
		for id, p := range f.pieces {
			uses := report.Instances
			if p.Volume {
				uses = report.Volumes
			}
			used[id], copied[id] = used[id]+p.used, copied[id]+p.copied
			uses[id] = cluster.DataUse{UsedMiB: mebibytes(used[id]), CopiedMiB: mebibytes(copied[id]), SizeMiB: p.SizeMiB, Filling: filling || uses[id].Filling}
		}
	}
	keepLargest(report.Volumes)
	keepLargest(report.Instances)
	return report
}

func keepLargest(uses map[string]cluster.DataUse) {
	if len(uses) <= MaxReported {
		return
	}
	ids := slices.Collect(maps.Keys(uses))
	sorting.Sort(ids, func(a, b string) int { return cmp.Or(cmp.Compare(uses[b].UsedMiB, uses[a].UsedMiB), cmp.Compare(a, b)) })
	for _, id := range ids[MaxReported:] {
		delete(uses, id)
	}
}

func mebibytes(bytes int64) int64 { return (bytes + mib - 1) / mib }

// Short reports whether the last survey has found a disk short of space. m may be nil.
func (m *Monitor) Short() bool {
	for _, f := range m.last().disks {
		if f.short() {
			return true
		}
	}
	return false
}
