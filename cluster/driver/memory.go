package driver

import "github.com/ciaocloud/ciao/cluster"

// runtimeMiB is enough for runc, which lives in an instance's control group until the command
// starts. That of Debian 13 takes 16 MiB there, half of it for a copy of its own program.
const runtimeMiB = 24

// MemoryLimit returns the bytes that a container or process is held to. It is never so little that
// the kernel kills the runtime before the instance runs.
func MemoryLimit(r cluster.Requirements) int64 { return max(r.MemoryMiB, runtimeMiB) << 20 }
