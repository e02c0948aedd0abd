package container

import (
	"context"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
)

var _ driver.Pauser = (*Driver)(nil)

// Pause implements driver.Pauser. It bypasses the engine, so that the container resumes even if the
// engine hangs or the launcher dies.
func (d *Driver) Pause(ctx context.Context, id string) error {
	found, known, err := d.inspect(ctx, id)
	if err != nil || !known || !d.owns(found.Config.Labels) || !found.State.Running || found.State.Paused {
		return err
	}
	err = d.freezer.Freeze(ctx, id, cgroup.Root, d.groups.of(found.ID)...)
	if err != nil {
		if now, known, lookup := d.inspect(ctx, id); lookup == nil && (!known || !now.State.Running) {
			return nil // it has just ended
		}
	}
	return driver.Classify(err)
}

// Resume implements driver.Pauser. It leaves a container alone that an operator has paused through
// the engine.
func (d *Driver) Resume(ctx context.Context, id string) error {
	if found, err := d.freezer.Thaw(id); found {
		return driver.Classify(err)
	}
	found, known, err := d.inspect(ctx, id)
	if err != nil || !known || !d.owns(found.Config.Labels) || found.State.Paused {
		return err
	}
	return driver.Classify(cgroup.Thaw(cgroup.Root, d.groups.of(found.ID)...))
}
