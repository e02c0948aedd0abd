package quota

import "github.com/ciaocloud/ciao/cluster"

// Cap lowers the limits of a spec to what the quota allows one instance, and to what it allows the
// whole tenant. It never lowers them below the reservation.
func Cap(q cluster.Quota, spec cluster.WorkloadSpec) cluster.WorkloadSpec {
	r := &spec.Requirements
	if r.Limits.VCPUs != 0 {
		r.Limits.VCPUs = max(r.VCPUs, capped(r.Limits.VCPUs, cluster.VCPU, q.InstanceVCPUs, q.VCPUs))
	}
	if r.Limits.MemoryMiB != 0 {
		r.Limits.MemoryMiB = max(r.MemoryMiB, capped(r.Limits.MemoryMiB, 1, q.InstanceMemoryMiB, q.MemoryMiB))
		spec.ShmMiB = min(spec.ShmMiB, r.Limits.MemoryMiB)
	}
	return spec
}

func capped[T ~int64](amount, unit T, limits ...cluster.Limit) T {
	for _, limit := range limits {
		if limit != cluster.Unlimited && T(limit) <= amount/unit {
			amount = T(limit) * unit
		}
	}
	return amount
}
