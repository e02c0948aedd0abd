package deletion

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// keepAfterRestore is how long deleted data in Ceph outlasts the settling of a restored store. The
// volume may have been undeleted and written to since that store's backup.
const keepAfterRestore = 24 * time.Hour

// step purges a deletion, extends it, or removes its row.
type step struct {
	id     string
	forget bool      // remove the row; no node needs to be told
	why    string    // why it is purged early, for an event
	until  time.Time // if set, its new expiry
}

type decision struct {
	steps   []step
	erasing map[string]bool // connected nodes that have purged deletions, and inCeph
	due     time.Time
}

// plan decides which deletions to purge, erase or forget. It only reads.
func plan(r store.Reader, now time.Time) decision {
	p := decision{erasing: map[string]bool{}}
	kept, ceph := map[string][]cluster.Deletion{}, ""
	// A restored store does not know which images in Ceph were undeleted after its backup.
	if state.Deletions.Len(r) > 0 && !state.Restored(r) {
		ceph = cephNode(r)
	}
	for d := range state.Deletions.All(r) {
		node, unknown := state.Nodes.Get(r, d.Node)
		away, expired := d.Node != inCeph && node.State == cluster.NodeMissing, !now.Before(d.Expires)
		switch {
		case d.Node != inCeph && unknown != nil:
			p.steps = append(p.steps, step{id: d.ID, forget: true, why: "its node has been removed"})
		case away && expired: // the node erases it by itself
			p.steps = append(p.steps, step{id: d.ID, forget: true})
		case d.Purging && !away && (d.Node != inCeph || ceph != ""):
			p.erasing[d.Node] = true
		case d.Purging:
		case beingUndone(r, d):
			p.remind(now.Add(time.Minute))
		case d.Node == inCeph && state.Restored(r):
			if p.remind(now.Add(time.Hour)); d.Expires.Sub(now) < keepAfterRestore+time.Hour {
				p.steps = append(p.steps, step{id: d.ID, until: now.Add(keepAfterRestore + 2*time.Hour).UTC()})
			}
		case expired:
			p.steps = append(p.steps, step{id: d.ID})
		default:
			kept[d.Tenant] = append(kept[d.Tenant], d)
		}
		if !expired {
			p.remind(d.Expires)
		}
	}
	for tenant, all := range kept {
		p.steps = append(p.steps, excess(r, tenant, all)...)
	}
	return p
}

func (p *decision) remind(at time.Time) {
	if p.due.IsZero() || at.Before(p.due) {
		p.due = at
	}
}

// A tenant's deleted data may add up to dataAllowance times its disk quota, so that repeatedly
// deleting the empty successors of a volume does not purge its data. Nodes evict deleted data when
// they need the space. Ceph does not, so data in Ceph counts cephWeight times.
const (
	dataAllowance = 10
	cephWeight    = 5
)

func weightMiB(d cluster.Deletion) int64 {
	if d.Node == inCeph {
		return cephWeight * SizeMiB(d)
	}
	return SizeMiB(d)
}

// excess purges a tenant's oldest deletions until the rest fit its limits: the number and size of
// their rows, and dataAllowance. The newest deletion is always kept.
// Awaited deletions have a separate allowance, so that deleting the volume or instance that they
// replace cannot purge them. Superseded deletions may hold a tenant's newest data, and no tenant
// can cause them, so they are exempt from the data allowance, and the last to go for other limits.
func excess(r store.Reader, id string, all []cluster.Deletion) (steps []step) {
	tenant, _ := state.Tenants.Get(r, id)
	limits := map[string]cluster.Limit{}
	for _, a := range state.Allowances(r, id) {
		limits[a.Name] = a.Limit
	}
	sorting.Sort(all, newestFirst)
	used := state.Deletions.Any.Stored(r, id)
	var superseded, purgeable []cluster.Deletion
	var dataMiB, awaitedMiB int64
	for n, d := range all {
		switch {
		case d.Awaited && tenant.Quota.DiskMiB.Allows(awaitedMiB+SizeMiB(d)):
			awaitedMiB += SizeMiB(d)
		case d.Superseded:
			superseded = append(superseded, d)
		default:
			if dataMiB += weightMiB(d); n > len(superseded) {
				purgeable = append(purgeable, d)
			}
		}
	}
	for _, d := range slices.Backward(slices.Concat(superseded, purgeable)) {
		why := "the tenant's deleted data exceeds what its quota disk_mib allows"
		switch {
		case !limits["stored_deletions"].Allows(used.Rows):
			why = "the tenant has reached its quota stored_deletions"
		case !limits["stored_deletions_mib"].Allows((used.Bytes + 1<<20 - 1) >> 20):
			why = "the tenant has reached its quota stored_deletions_mib"
		case d.Superseded, tenant.Quota.DiskMiB.Allows((dataMiB + dataAllowance - 1) / dataAllowance):
			return steps
		}
		row, _ := json.Marshal(d) // it was read from JSON
		used.Rows, used.Bytes, dataMiB = used.Rows-1, used.Bytes-int64(len(row)), dataMiB-weightMiB(d)
		steps = append(steps, step{id: d.ID, why: why})
	}
	return steps
}

func newestFirst(a, b cluster.Deletion) int {
	return cmp.Or(b.Deleted.Compare(a.Deleted), cmp.Compare(a.ID, b.ID))
}

// SizeMiB is what a deletion's data counted against the quota.
func SizeMiB(d cluster.Deletion) (size int64) {
	for _, p := range d.Parts {
		size += p.SizeMiB
	}
	return size
}

// beingUndone reports whether a deletion is being restored. A failed restore does not count.
func beingUndone(r store.Reader, d cluster.Deletion) bool {
	for restore := range state.Restores.By(r, state.BySource, d.ID) {
		if restore.State != cluster.CopyFailed {
			return true
		}
	}
	return false
}

// cephNode returns a connected node that can erase images in Ceph; empty if there is none.
func cephNode(r store.Reader) string {
	var volumes []cluster.Volume
	for d := range state.Deletions.All(r) {
		if d.Node == inCeph && d.Purging {
			volumes = append(volumes, d.Subject.Volumes...)
		}
	}
	for n := range state.Nodes.All(r) {
		if n.State != cluster.NodeMissing && state.Handles(n, volumes...) && slices.Contains(n.Features, cluster.FeatureUndelete) {
			return n.ID
		}
	}
	return ""
}
