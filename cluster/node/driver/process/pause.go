package process

import (
	"context"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
)

var _ driver.Pauser = (*Driver)(nil)

// Pause implements driver.Pauser.
func (d *Driver) Pause(ctx context.Context, id string) error {
	if status, err := d.Status(ctx, id); err != nil || status.Condition != driver.Running {
		return err
	}
	return driver.Classify(d.freezer.Freeze(ctx, id, cgroup.Root, d.Group(id)))
}

// Resume implements driver.Pauser.
func (d *Driver) Resume(_ context.Context, id string) error {
	found, err := d.freezer.Thaw(id)
	if !found {
		err = cgroup.Thaw(cgroup.Root, d.Group(id))
	}
	return driver.Classify(err)
}
