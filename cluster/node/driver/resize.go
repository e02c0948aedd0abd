package driver

import (
	"context"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
)

// Resizer is a driver that changes the size of an instance within a generation.
type Resizer interface {
	// Resize gives a container or process new CPU and memory limits, at once and for its later
	// runs. For a VM it only grows the root disk. It does nothing to an absent instance. After
	// cluster.ErrUnavailable the result is unknown, and after any other error nothing has changed.
	Resize(ctx context.Context, id string, to cluster.Requirements) error
}

// VolumeGrower is a driver that can grow the disks of its running instances.
type VolumeGrower interface {
	// GrowVolume enlarges a disk to at least a size, and notifies the guest. It returns false if
	// the instance does not run, or does not have the volume.
	GrowVolume(ctx context.Context, id, volume string, mib int64) (bool, error)
}

// CheckMemory refuses to lower a memory limit below an instance's usage: cgroup v2 would accept the
// limit, and kill the instance. Amounts are in bytes.
func CheckMemory(used, limit int64, to cluster.Requirements) error {
	if wanted := MemoryLimit(to); wanted < limit && wanted < used {
		return fmt.Errorf("%w: it uses %d MiB of memory, which is more than %d MiB; ask for more, or stop it first",
			cluster.ErrConflict, (used+1<<20-1)>>20, to.Most().MemoryMiB)
	}
	return nil
}

// SoftLimits returns the new MemoryReservation and CPUShares of an instance, given its current
// ones. A runtime cannot unset either, so a neutral value is returned instead.
func SoftLimits(reservation, shares int64, to cluster.Requirements) (newReservation, newShares int64) {
	newReservation, newShares = MemoryReservation(to), CPUShares(to)
	if reservation != 0 && newReservation == 0 {
		newReservation = MemoryLimit(to)
	}
	if shares != 0 && newShares == 0 {
		newShares = defaultShares
	}
	return newReservation, newShares
}
