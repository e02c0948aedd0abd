// Package quota computes tenants' usage, and refuses what their quotas do not allow. A request
// is granted as a whole or refused with every quota that it exceeds. Start reading at [Reserve] and
// [Sub].
//
// The functions do no I/O: store the returned usage in the transaction that adds or removes the
// instances.
package quota

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
)

// Refusal says which quotas do not allow a reservation.
type Refusal struct {
	Exceeded []Exceeded

	quota        cluster.Quota
	usage, asked cluster.Usage
}

// Exceeded is one quota that a request exceeds.
type Exceeded struct {
	Name  string // of the limit, as documents write it
	Limit cluster.Limit
	Used  string // empty for a limit of what one instance may have
	Asked string
}

func (e Exceeded) String() string {
	if e.Used == "" {
		return fmt.Sprintf("quota %s: an instance may have %s, and %s were requested", e.Name, e.Limit, e.Asked)
	}
	return fmt.Sprintf("quota %s: the limit is %s, %s are in use, and %s more were requested", e.Name, e.Limit, e.Used, e.Asked)
}

func (r *Refusal) Error() string {
	parts := make([]string, len(r.Exceeded))
	held := false
	for i, e := range r.Exceeded {
		parts[i] = e.String()
		held = held || e.Used != ""
	}
	advice := "; use a smaller workload or ask an operator for more"
	if held {
		advice = "; delete what you do not need or ask an operator for more"
	}
	return strings.Join(parts, "; ") + advice
}

// Since restates the refusal of one step of a plan for all steps so far. What the earlier steps
// have added to the usage before the plan counts as requested, and not as in use.
func (r *Refusal) Since(before cluster.Usage) *Refusal {
	restated := *r
	restated.Exceeded = slices.Clone(r.Exceeded)
	for _, whole := range exceededBy(r.quota, before, Sub(sum(r.usage, r.asked, 1), before)) {
		if at := slices.IndexFunc(r.Exceeded, func(e Exceeded) bool { return e.Name == whole.Name }); at >= 0 {
			restated.Exceeded[at] = whole
		}
	}
	return &restated
}

// Is gives a Refusal the class cluster.ErrOverQuota.
func (r *Refusal) Is(target error) bool { return target == cluster.ErrOverQuota }

// Reserve returns the usage with n more instances of a size, or a *Refusal.
func Reserve(quota cluster.Quota, usage cluster.Usage, each cluster.Resources, n int) (cluster.Usage, error) {
	exceeded := slices.Concat(oversized(quota, each), exceededBy(quota, usage, Of(each, n)))
	if exceeded != nil {
		return usage, &Refusal{exceeded, quota, usage, Of(each, n)}
	}
	return sum(usage, Of(each, n), 1), nil
}

// oversized lists the limits for one instance that do not allow the size.
func oversized(quota cluster.Quota, each cluster.Resources) (exceeded []Exceeded) {
	check := func(name string, limit cluster.Limit, allowed bool, asked any) {
		if !allowed {
			exceeded = append(exceeded, Exceeded{name, limit, "", fmt.Sprint(asked)})
		}
	}
	check("instance_vcpus", quota.InstanceVCPUs, allowsCPU(quota.InstanceVCPUs, each.CPU), each.CPU)
	check("instance_memory_mib", quota.InstanceMemoryMiB, quota.InstanceMemoryMiB.Allows(each.MemoryMiB), each.MemoryMiB)
	check("instance_disk_mib", quota.InstanceDiskMiB, quota.InstanceDiskMiB.Allows(each.DiskMiB), each.DiskMiB)
	return exceeded
}

// Add returns the usage with a request added, or a *Refusal. A quota of which nothing is requested
// never refuses, even if it was lowered below the present usage.
func Add(quota cluster.Quota, usage, asked cluster.Usage) (cluster.Usage, error) {
	if exceeded := exceededBy(quota, usage, asked); exceeded != nil {
		return usage, &Refusal{exceeded, quota, usage, asked}
	}
	return sum(usage, asked, 1), nil
}

// exceededBy lists the tenant's limits that do not allow the request.
func exceededBy(quota cluster.Quota, usage, asked cluster.Usage) (exceeded []Exceeded) {
	after := sum(usage, asked, 1)
	check := func(name string, limit cluster.Limit, allowed bool, used, asked any) {
		if !allowed {
			exceeded = append(exceeded, Exceeded{name, limit, fmt.Sprint(used), fmt.Sprint(asked)})
		}
	}
	check("instances", quota.Instances, asked.Instances <= 0 || quota.Instances.Allows(after.Instances), usage.Instances, asked.Instances)
	check("vcpus", quota.VCPUs, asked.CPU <= 0 || allowsCPU(quota.VCPUs, after.CPU), usage.CPU, asked.CPU)
	check("memory_mib", quota.MemoryMiB, asked.MemoryMiB <= 0 || quota.MemoryMiB.Allows(after.MemoryMiB), usage.MemoryMiB, asked.MemoryMiB)
	check("external_ips", quota.ExternalIPs, asked.ExternalIPs <= 0 || quota.ExternalIPs.Allows(after.ExternalIPs), usage.ExternalIPs, asked.ExternalIPs)
	check("images", quota.Images, asked.Images <= 0 || quota.Images.Allows(after.Images), usage.Images, asked.Images)
	check("volumes", quota.Volumes, asked.Volumes <= 0 || quota.Volumes.Allows(after.Volumes), usage.Volumes, asked.Volumes)
	check("routes", quota.Routes, asked.Routes <= 0 || quota.Routes.Allows(after.Routes), usage.Routes, asked.Routes)
	check("disk_mib", quota.DiskMiB, asked.DiskMiB <= 0 || quota.DiskMiB.Allows(after.DiskMiB), usage.DiskMiB, asked.DiskMiB)
	return exceeded
}

// Sub returns the usage without what is released.
func Sub(usage, given cluster.Usage) cluster.Usage { return sum(usage, given, -1) }

func sum(usage, other cluster.Usage, sign int64) cluster.Usage {
	return cluster.Usage{
		Instances:   usage.Instances + sign*other.Instances,
		CPU:         usage.CPU + cluster.CPU(sign)*other.CPU,
		MemoryMiB:   usage.MemoryMiB + sign*other.MemoryMiB,
		DiskMiB:     usage.DiskMiB + sign*other.DiskMiB,
		Images:      usage.Images + sign*other.Images,
		ExternalIPs: usage.ExternalIPs + sign*other.ExternalIPs,
		Volumes:     usage.Volumes + sign*other.Volumes,
		Routes:      usage.Routes + sign*other.Routes,
	}
}

// Of is what n instances of a size use.
func Of(each cluster.Resources, n int) cluster.Usage {
	all := each.Times(n)
	return cluster.Usage{Instances: int64(n), CPU: all.CPU, MemoryMiB: all.MemoryMiB, DiskMiB: all.DiskMiB}
}

// allowsCPU compares thousandths of a vCPU with a limit in whole vCPUs, rounding the request up.
func allowsCPU(limit cluster.Limit, cpu cluster.CPU) bool {
	return limit.Allows(int64((cpu + cluster.VCPU - 1) / cluster.VCPU))
}

// CheckResize returns a *Refusal if an amount grows beyond the limits for one instance.
func CheckResize(quota cluster.Quota, from, to cluster.Resources) error {
	grown := cluster.Resources{CPU: ifLarger(to.CPU, from.CPU), MemoryMiB: ifLarger(to.MemoryMiB, from.MemoryMiB), DiskMiB: ifLarger(to.DiskMiB, from.DiskMiB)}
	_, err := Reserve(quota, cluster.Usage{}, grown, 0)
	return err
}

func ifLarger[T ~int64](amount, than T) T {
	if amount > than {
		return amount
	}
	return 0
}
