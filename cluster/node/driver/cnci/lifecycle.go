package cnci

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/shim"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Create implements driver.Driver. It makes the namespace and the agent's identity.
func (d *Driver) Create(ctx context.Context, instance driver.Instance, progress func(step, message string)) error {
	return d.classed(d.create(ctx, instance, progress))
}

func (d *Driver) create(ctx context.Context, instance driver.Instance, progress func(step, message string)) error {
	if progress == nil {
		progress = func(string, string) {}
	}
	if !cluster.ValidID(instance.ID) {
		return fmt.Errorf("%w: %q is not the id of a CNCI", cluster.ErrInvalid, instance.ID)
	}
	if instance.Spec.Privileged && !instance.Privileged {
		return fmt.Errorf("%w: a CNCI cannot be privileged", cluster.ErrPermission)
	}
	c := d.carrier(instance.ID)
	before, err := c.describe()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err == nil && before.Generation > instance.Generation {
		return fmt.Errorf("%w: CNCI %s already has generation %d", cluster.ErrConflict, c.ID, before.Generation)
	}
	if err := os.MkdirAll(c.Directory, 0o700); err != nil {
		return cluster.DiskFull(filepath.Dir(c.Directory), fmt.Errorf("make the CNCI's directory: %w", err))
	}
	progress("create", "making the network namespace")
	path, err := d.config.Namespaces.Create(ctx, c.ID)
	if err != nil {
		return fmt.Errorf("make the namespace of CNCI %s: %w", c.ID, err)
	}
	progress("certificate", "getting the agent's key signed")
	if err := d.identify(ctx, c); err != nil {
		return err
	}
	if before.Generation < instance.Generation { // its agent has state of an older generation
		if err := c.End(ctx, 0, d.Scaled(killWait)); err != nil {
			return err
		}
		if err := c.Forget(); err != nil {
			return err
		}
	}
	defer d.Changed(c.ID)
	return statefile.WriteJSON(c.File("carrier.json"), description{
		Generation: instance.Generation, Tenant: instance.Tenant, Namespace: path, Arguments: instance.Spec.Command,
	}, false)
}

// Start implements driver.Driver.
func (d *Driver) Start(ctx context.Context, id string) error {
	return d.classed(d.start(ctx, d.carrier(id)))
}

func (d *Driver) start(ctx context.Context, c carrier) error {
	described, err := c.describe()
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: this node does not have CNCI %s", cluster.ErrNotFound, c.ID)
	}
	if err != nil {
		return err
	}
	if err := d.retire(ctx, c); err != nil {
		return err
	}
	if d.superseded(c) {
		if err := d.identify(ctx, c); err != nil {
			return err
		}
	}
	turn, err := c.Take(ctx)
	if err != nil || turn == nil {
		return err
	}
	defer turn.Close()
	if err := statefile.Write(c.File("edition"), []byte(c.edition), false); err != nil {
		return err
	}
	argv, err := d.config.Command(Agent{
		Instance: c.ID, Tenant: described.Tenant, Arguments: described.Arguments, Directory: c.Directory,
		Certificate: c.File(certificateFile), Key: c.File(keyFile), Namespace: described.Namespace,
	})
	if err != nil {
		return fmt.Errorf("prepare the agent of CNCI %s: %w", c.ID, err)
	}
	program := shim.Program{Arguments: argv, Namespace: described.Namespace}
	if d.config.Home != nil {
		home, err := d.config.Home()
		if err != nil {
			return err
		}
		defer home.Close()
		program.Files = []*os.File{home}
	}
	if err := turn.Start(ctx, program); err != nil {
		return err
	}
	d.Changed(c.ID)
	return nil
}

const (
	// how long an outdated agent may take to end by itself
	retireGrace = 2 * time.Second
	killWait    = 10 * time.Second // how long a killed agent may take to end
)

// retire ends an outdated agent.
func (d *Driver) retire(ctx context.Context, c carrier) error {
	running, err := c.Running()
	if err != nil || !running || !c.outdated() {
		return err
	}
	d.Logger.Info("replacing an agent whose program or cluster file has changed", "cnci", c.ID)
	return c.End(ctx, d.Scaled(retireGrace), d.Scaled(killWait))
}

// Stop implements driver.Driver. It ends the agent; the namespace stays.
func (d *Driver) Stop(ctx context.Context, id string, grace time.Duration) error {
	c := d.carrier(id)
	if _, err := c.describe(); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if running, err := c.Running(); err != nil || !running {
		return d.classed(err)
	}
	err := c.MarkStopped()
	if err == nil {
		err = c.End(ctx, grace, d.Scaled(killWait))
	}
	d.Changed(id)
	return d.classed(err)
}

// Delete implements driver.Driver. It also ends the namespace's other processes, such as dnsmasq.
func (d *Driver) Delete(ctx context.Context, id string) error {
	if !cluster.ValidID(id) {
		return nil
	}
	c := d.carrier(id)
	err := c.End(ctx, 0, d.Scaled(killWait))
	if err == nil {
		err = d.config.Namespaces.Remove(ctx, id)
	}
	if err == nil {
		err = os.RemoveAll(c.Directory)
	}
	d.Changed(id)
	return d.classed(err)
}

// Status implements driver.Driver.
func (d *Driver) Status(_ context.Context, id string) (driver.Status, error) {
	status, err := d.carrier(id).status()
	return status, d.classed(err)
}

// List implements driver.Driver. A namespace without a carrier.json belongs to an interrupted
// Create.
func (d *Driver) List(ctx context.Context) ([]driver.Status, error) {
	found := map[string]bool{}
	var all []driver.Status
	paths, _ := filepath.Glob(d.carrier("*").File("carrier.json")) // the pattern is well formed
	for _, path := range paths {
		id := filepath.Base(filepath.Dir(filepath.Dir(path)))
		status, err := d.carrier(id).status()
		if err != nil {
			return nil, d.classed(err)
		}
		if status.Condition != driver.Absent {
			found[id] = true
			all = append(all, status)
		}
	}
	spaces, err := d.config.Namespaces.List(ctx)
	if err != nil {
		return nil, d.classed(fmt.Errorf("list the namespaces of CNCIs: %w", err))
	}
	for _, id := range spaces {
		if !found[id] {
			all = append(all, driver.Status{ID: id, Condition: driver.Created})
		}
	}
	return all, nil
}
