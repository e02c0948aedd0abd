package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/cluster/node/driver/subpath"
)

// killWait is how long killed processes may take to disappear.
const killWait = 10 * time.Second

// Create implements driver.Driver. It makes the root directory and checks that the command can run
// in it.
func (d *Driver) Create(ctx context.Context, instance driver.Instance, progress func(step, message string)) error {
	if progress == nil {
		progress = func(string, string) {}
	}
	err := check(instance)
	if err == nil {
		err = d.create(ctx, instance, progress)
	}
	d.Changed(instance.ID)
	return driver.Classify(err)
}

// check refuses instances that must never reach the runtime.
func check(instance driver.Instance) error {
	if !cluster.ValidID(instance.ID) {
		return fmt.Errorf("%w: %q is not the id of an instance", cluster.ErrInvalid, instance.ID)
	}
	if instance.Kind != cluster.KindProcess {
		return fmt.Errorf("%w: instance %s is of kind %q, not a process", cluster.ErrInvalid, instance.ID, instance.Kind)
	}
	if instance.Network.Port == "" || len(instance.Network.Addresses) == 0 {
		return fmt.Errorf("%w: instance %s needs a port with an address", cluster.ErrInvalid, instance.ID)
	}
	if instance.Spec.Privileged && !instance.Privileged {
		return fmt.Errorf("instance %s: the tenant is not allowed to run privileged processes; an operator can allow it: %w", instance.Name, cluster.ErrPermission)
	}
	return nil
}

func (d *Driver) create(ctx context.Context, instance driver.Instance, progress func(step, message string)) error {
	c := d.carrier(instance.ID)
	before, err := c.describe()
	if err != nil && !missing(err) {
		return err
	}
	if err == nil && before.Generation > instance.Generation {
		return fmt.Errorf("%w: instance %s already has generation %d", cluster.ErrConflict, c.ID, before.Generation)
	}
	if err == nil && before.Generation == instance.Generation {
		return nil
	}
	var earlier *description
	if err == nil {
		earlier = &before
		if err := d.end(ctx, c, 0); err != nil {
			return err
		}
		if err := c.Forget(); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(c.Directory, 0o700); err != nil {
		return fmt.Errorf("make the directory of instance %s: %w", c.ID, err)
	}
	if err := d.makeRoot(ctx, c, instance, progress); err != nil {
		return err
	}
	_, err = d.prepare(ctx, c, instance, earlier)
	return err
}

// Start implements driver.Driver.
func (d *Driver) Start(ctx context.Context, id string) error {
	return driver.Classify(d.start(ctx, d.carrier(id)))
}

func (d *Driver) start(ctx context.Context, c carrier) error {
	described, err := c.describe()
	if missing(err) || !cluster.ValidID(c.ID) {
		return fmt.Errorf("%w: this node does not have a process of instance %s", cluster.ErrNotFound, c.ID)
	}
	if err != nil {
		return err
	}
	turn, err := c.Take(ctx)
	// it runs, or a launcher that was killed had just begun to start it
	if err == nil && turn == nil {
		if d.awaitUp(ctx, c) == nil {
			d.Changed(c.ID)
			return nil
		}
		turn, err = c.Take(ctx)
	}
	if err != nil || turn == nil {
		return err
	}
	defer turn.Close()
	defer d.Changed(c.ID)
	if err := d.clear(ctx, c); err != nil {
		return err
	}
	if described.Layout < layout {
		if described, err = d.prepare(ctx, c, described.Instance, &described); err != nil {
			return err
		}
	}
	if err := subpath.With(c.ID, described.Volumes, func() error { return d.launch(ctx, c, described, turn) }); err != nil {
		limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), d.Scaled(killWait))
		defer cancel()
		if failed := errors.Join(turn.Close(), d.undo(limited, c)); failed != nil {
			d.Logger.Warn("cannot clean up after a failed start; the next start tries again", "instance", c.ID, "error", failed)
		}
		return err
	}
	return nil
}

// undo ends what a failed start began.
func (d *Driver) undo(ctx context.Context, c carrier) error {
	if err := c.End(ctx, 0, d.Scaled(killWait)); err != nil {
		return err
	}
	if err := d.clear(ctx, c); err != nil {
		return err
	}
	return c.Forget()
}

// clear removes what the last run left: processes whose shim was killed, the runtime's state, the
// control group.
func (d *Driver) clear(ctx context.Context, c carrier) error {
	if err := d.forget(ctx, c); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, d.Scaled(killWait))
	defer cancel()
	return cgroup.Remove(limited, cgroup.Root, d.Group(c.ID))
}

// Stop implements driver.Driver.
func (d *Driver) Stop(ctx context.Context, id string, grace time.Duration) error {
	c := d.carrier(id)
	if _, err := c.describe(); missing(err) {
		return nil
	}
	running, err := c.Running()
	if err == nil && running {
		err = c.MarkStopped()
	}
	if err == nil {
		err = d.end(ctx, c, grace)
	}
	d.Changed(id)
	return driver.Classify(err)
}

// end ends the process, also one whose shim was killed. The control group stays, because it knows
// whether memory ran out.
func (d *Driver) end(ctx context.Context, c carrier, grace time.Duration) error {
	var ask func()
	if described, err := c.describe(); err == nil && described.Spec.StopSignal != "" {
		ask = func() { d.signal(ctx, c, described.Spec.StopSignal) }
	}
	if err := c.EndBy(ctx, ask, grace, d.Scaled(killWait)); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, d.Scaled(killWait))
	defer cancel()
	return cgroup.Kill(limited, cgroup.Root, d.Group(c.ID))
}

// Delete implements driver.Driver.
func (d *Driver) Delete(ctx context.Context, id string) error {
	if !cluster.ValidID(id) {
		return nil
	}
	c := d.carrier(id)
	err := d.end(ctx, c, 0)
	if err == nil {
		err = d.clear(ctx, c)
	}
	if err == nil {
		err = netns.Remove(d.Group(id))
	}
	if err == nil {
		err = os.RemoveAll(c.Directory)
	}
	d.Changed(id)
	return driver.Classify(err)
}

// List implements driver.Driver. A directory, control group or namespace without a carrier.json
// belongs to an interrupted Create or Delete.
func (d *Driver) List(context.Context) ([]driver.Status, error) {
	var all []driver.Status
	for id := range d.Traces() {
		status, err := d.status(d.carrier(id))
		if err != nil {
			return nil, driver.Classify(err)
		}
		if status.Condition == driver.Absent {
			status.Condition = driver.Created
		}
		all = append(all, status)
	}
	return all, nil
}

// Status implements driver.Driver.
func (d *Driver) Status(_ context.Context, id string) (driver.Status, error) {
	status, err := d.status(d.carrier(id))
	return status, driver.Classify(err)
}
