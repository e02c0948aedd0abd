package container

import (
	"context"
	"fmt"

	"github.com/docker/docker/api/types/container"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
)

var _ driver.Resizer = (*Driver)(nil)

// Resize implements driver.Resizer. The engine stores the limits with the container.
func (d *Driver) Resize(ctx context.Context, id string, to cluster.Requirements) error {
	const doing = "change the container's limits"
	found, known, err := d.inspect(ctx, id)
	if err != nil || !known || !d.owns(found.Config.Labels) {
		return err
	}
	has, wanted := found.HostConfig.Resources, resourcesOf(to)
	wanted.MemoryReservation, wanted.CPUShares = driver.SoftLimits(has.MemoryReservation, has.CPUShares, to)
	if found.State.Running && wanted.Memory < has.Memory {
		sample := d.sample(ctx, found.ID)
		if sample == nil {
			return fmt.Errorf("%w: cannot read the container's memory use", cluster.ErrUnavailable)
		}
		if err := driver.CheckMemory(sample.Used.Memory, has.Memory, to); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	_, err = d.engine().ContainerUpdate(ctx, found.ID, container.UpdateConfig{Resources: wanted})
	if err == nil {
		d.seen.change(id, func(o *observed) { o.inspected, o.reserved = found.ID, rankedBy(wanted) })
	}
	if err == nil || ctx.Err() != nil {
		return classify(doing, err)
	}
	// The engine reports a limit that the kernel refuses as an internal error, and restores the old
	// one.
	after, lookup := d.existing(ctx, id)
	if lookup == nil && after.State.Running && after.State.StartedAt == found.State.StartedAt && after.HostConfig.Memory > wanted.Memory {
		return fmt.Errorf("%w: its memory cannot shrink while it runs; stop it first: %v", cluster.ErrConflict, err)
	}
	return classify(doing, err)
}

// reservationOf returns a container's reservation for cgroup.Rank. The engine's list lacks it, so
// each container is inspected once.
func (d *Driver) reservationOf(ctx context.Context, id, containerID string) int64 {
	if d.seen.of(id).inspected != containerID {
		found, err := d.existing(ctx, id)
		if err != nil {
			return 0
		}
		d.seen.change(id, func(o *observed) {
			if o.inspected != found.ID { // otherwise a concurrent resize has stored a newer value
				o.inspected, o.reserved = found.ID, rankedBy(found.HostConfig.Resources)
			}
		})
	}
	return d.seen.of(id).reserved
}

func rankedBy(r container.Resources) int64 {
	if r.MemoryReservation != 0 && r.MemoryReservation == r.Memory { // see driver.SoftLimits
		return cgroup.Unranked
	}
	return r.MemoryReservation
}
