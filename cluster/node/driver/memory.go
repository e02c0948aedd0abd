package driver

import "github.com/ciaocloud/ciao/cluster"

// runtimeMiB is enough for runc, which lives in an instance's control group until the command
// starts. That of Debian 13 takes 16 MiB there, half of it for a copy of its own program.
const runtimeMiB = 24

// MemoryLimit returns the bytes that a container or process is held to. It is never so little that
// the kernel kills the runtime before the instance runs.
func MemoryLimit(r cluster.Requirements) int64 { return max(r.Most().MemoryMiB, runtimeMiB) << 20 }

// MemoryReservation returns the soft limit of an instance that may use more memory than it
// reserves, and 0 for any other.
func MemoryReservation(r cluster.Requirements) int64 {
	if r.Most().MemoryMiB == r.MemoryMiB {
		return 0
	}
	return r.MemoryMiB << 20
}

// defaultShares is the kernel's default CPU weight.
const defaultShares = 1024

// CPUShares returns the weight of an instance that may use more CPU than it reserves, and 0 for any
// other. One vCPU has the kernel's default weight.
func CPUShares(r cluster.Requirements) int64 {
	const most = 1 << 18
	if r.Most().VCPUs == r.VCPUs {
		return 0
	}
	return min(int64(r.VCPUs)*defaultShares/int64(cluster.VCPU), most)
}
