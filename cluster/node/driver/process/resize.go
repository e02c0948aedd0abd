package process

import (
	"context"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/internal/statefile"
)

var _ driver.Resizer = (*Driver)(nil)

// Resize implements driver.Resizer.
func (d *Driver) Resize(ctx context.Context, id string, to cluster.Requirements) error {
	c := d.carrier(id)
	described, err := c.describe()
	if missing(err) {
		return nil
	}
	running := false
	if err == nil {
		running, err = c.Running()
	}
	if err == nil && running {
		err = d.limit(ctx, c, described.Spec.Requirements, to)
	}
	if err == nil {
		described.Spec.Requirements = to
		if err = statefile.WriteJSON(c.File("carrier.json"), described, true); err != nil { // the process may have its limits
			err = fmt.Errorf("%w: %w", cluster.ErrUnavailable, err)
		}
	}
	return driver.Classify(err)
}

// limit changes the limits of a running process.
func (d *Driver) limit(ctx context.Context, c carrier, from, to cluster.Requirements) error {
	used, known := cgroup.Read(cgroup.Root, d.Group(c.ID))
	if !known && driver.MemoryLimit(to) < driver.MemoryLimit(from) {
		return fmt.Errorf("%w: cannot read the process's memory usage to check the lower limit; if this persists, stop the instance and start it again", cluster.ErrUnavailable)
	}
	if err := driver.CheckMemory(used.Memory, driver.MemoryLimit(from), to); err != nil {
		return err
	}
	limits := resources(to)
	reservation, shares := driver.SoftLimits(driver.MemoryReservation(from), driver.CPUShares(from), to)
	limits.Memory.Reservation, limits.CPU.Shares = &reservation, new(uint64(shares)) // zero leaves them unchanged
	file := c.File("resources.json")
	if err := statefile.WriteJSON(file, limits, false); err != nil {
		return err
	}
	if err := d.call(ctx, c, "update", "--resources", file, c.ID); err != nil {
		return err
	}
	if reservation == driver.MemoryLimit(to) {
		cgroup.Rank(cgroup.Root, used.Memory, cgroup.Unranked, d.Group(c.ID))
	}
	return nil
}
