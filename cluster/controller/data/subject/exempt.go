package subject

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Exempt reports whether a snapshot does not count against the quota disk_mib. An undeletion must
// work at a full quota, so the snapshot of the volume that it replaces is exempt if need be.
func Exempt(s cluster.Snapshot) bool {
	return s.Restore != "" && s.Subject.Instance == nil && s.SizeMiB == 0
}

// needsExemption reports whether a volume's snapshot exceeds the quota, and may be exempted. A
// tenant's exempt snapshots have a separate allowance of the same size.
func needsExemption(r store.Reader, s cluster.Snapshot) bool {
	tenant, _ := state.Tenants.Get(r, s.Tenant)
	used, _ := state.Usages.Get(r, s.Tenant)
	if s.Subject.Instance != nil || tenant.Quota.DiskMiB.Allows(used.Usage.DiskMiB+s.SizeMiB) {
		return false
	}
	exemptMiB := s.SizeMiB
	for other := range state.Snapshots.By(r, state.ByTenant, s.Tenant) {
		if !Exempt(other) {
			continue
		}
		for _, part := range other.Parts {
			exemptMiB += part.SizeMiB
		}
	}
	return tenant.Quota.DiskMiB.Allows(exemptMiB)
}
