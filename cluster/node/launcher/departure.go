package launcher

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/move/movehost"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// moveHost implements movehost.Host.
type moveHost struct{ launcher *Launcher }

// Name implements movehost.Host.
func (h moveHost) Name() string { return "node " + h.launcher.config.Hostname }

// Driver implements movehost.Host.
func (h moveHost) Driver(kind cluster.Kind) driver.Driver { return h.launcher.drivers[kind] }

// departure implements movehost.Departure. Its claim excludes other instances and tasks from the
// data, and the state machines of its own instances are frozen.
type departure struct {
	launcher  *Launcher
	instances []string
	running   []*owner
	pausing   sync.Mutex // orders Pause and Thaw

	// guarded by launcher.mu
	claim  *claim // nil after Thaw
	sealed bool
}

// Frozen implements movehost.Host. restoreOne freezes the machines.
func (h moveHost) Frozen(instances, volumes []string, sealed bool) movehost.Departure {
	l := h.launcher
	l.mu.Lock()
	defer l.mu.Unlock()
	d := &departure{launcher: l, instances: instances, sealed: sealed, claim: l.claims.addSeal(slices.Concat(instances, volumes))}
	for _, id := range instances {
		l.departures[id] = d
	}
	return d
}

// Freeze implements movehost.Host.
func (h moveHost) Freeze(ctx context.Context, instances []task.MovingInstance, volumes []string, cancel context.CancelCauseFunc) (movehost.Departure, error) {
	d := &departure{launcher: h.launcher}
	for _, i := range instances {
		d.instances = append(d.instances, i.Start.Instance)
	}
	if err := d.hold(ctx, volumes, cancel); err != nil {
		return nil, err
	}
	err := d.checkOthers(ctx, volumes)
	for _, i := range instances {
		if err == nil {
			err = d.freeze(ctx, i)
		}
	}
	if err != nil {
		d.Thaw()
		return nil, err
	}
	return d, nil
}

// hold waits until nobody else has a claim on the instances and volumes, and claims them.
func (d *departure) hold(ctx context.Context, volumes []string, cancel context.CancelCauseFunc) error {
	l, ids := d.launcher, slices.Concat(d.instances, volumes)
	for {
		l.mu.Lock()
		other := l.claims.conflict(ids)
		if other == nil {
			defer l.mu.Unlock()
			d.claim = l.claims.add(ids, cancel)
			for _, id := range d.instances {
				l.land(id) // an earlier move may have brought it
				l.departures[id] = d
			}
			return nil
		}
		l.mu.Unlock()
		select {
		case <-other.ended:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// errChanged returns the error for an instance that no longer matches the controller's description.
func errChanged(name, what string) error {
	return cluster.WithCause(fmt.Errorf("%w: instance %s %s during the move; try again", cluster.ErrConflict, name, what), cluster.CauseInterrupted)
}

// checkOthers fails if an instance that stays is running with one of the volumes.
func (d *departure) checkOthers(ctx context.Context, volumes []string) error {
	l := d.launcher
	l.mu.Lock()
	users := l.having("", volumes)
	l.mu.Unlock()
	for _, user := range users {
		if slices.Contains(d.instances, user.ID) {
			continue
		}
		status, err := l.engines[user.Driver.Kind()].look(ctx, user.ID)
		if err != nil {
			return fmt.Errorf("instance %s: %w", user.Name, driver.Classify(err))
		} else if status.Condition == driver.Running {
			return errChanged(user.Name, "was using one of the volumes")
		}
	}
	return nil
}

// freeze freezes an instance's state machine, and compares the instance with its description.
func (d *departure) freeze(ctx context.Context, i task.MovingInstance) error {
	l, name := d.launcher, i.Start.Name
	l.mu.Lock()
	o, unreadable := l.owners[i.Start.Instance], l.unreadable[i.Start.Instance]
	l.mu.Unlock()
	if unreadable {
		return fmt.Errorf("%w: node %s cannot read the record of instance %s; see its launcher's log", cluster.ErrConflict, l.config.Hostname, name)
	} else if o == nil { // it has never run here
		return nil
	}
	var active bool
	err := o.call(ctx, func() error {
		m := &o.machine
		switch state := m.state(); {
		case m.want == cluster.WantDeleted, m.generation >= i.Start.Generation:
			return errChanged(name, "was started or deleted")
		case m.incoming:
			return errChanged(name, "had yet to resume")
		case i.Running && m.generation == i.Start.Generation-1 && (state == cluster.Exited || state == cluster.Failed):
			return errChanged(name, "has ended")
		case m.once() && !m.finished():
			return fmt.Errorf("%w: instance %s runs only once, so it cannot be interrupted; wait until it has ended", cluster.ErrConflict, name)
		case o.copiesIn.Load() > 0:
			return errChanged(name, "was receiving files from `ciao cp`")
		}
		active = m.state() == cluster.Active
		o.act(l.life, m.freeze())
		return nil
	})
	if err != nil {
		return err
	}
	status, err := l.engines[i.Start.Kind].look(ctx, o.id)
	switch running := status.Condition == driver.Running; {
	case err != nil:
		return fmt.Errorf("instance %s: %w", name, driver.Classify(err))
	case active && !running:
		return errChanged(name, "has ended")
	case running && !i.Running:
		return errChanged(name, "was still running")
	case running:
		d.running = append(d.running, o)
	}
	return nil
}

// Running implements movehost.Departure.
func (d *departure) Running(id string) bool {
	return slices.ContainsFunc(d.running, func(o *owner) bool { return o.id == id })
}

// Has implements movehost.Departure.
func (d *departure) Has(id string) bool {
	l := d.launcher
	if owned := l.ownerOf(id) != nil; owned || l.config.Restored == nil {
		return owned
	}
	waiting, err := l.config.Restored.Waiting(id)
	return len(waiting) > 0 || err != nil
}

// Halt implements movehost.Departure.
func (d *departure) Halt(ctx context.Context) error {
	for _, o := range d.running {
		if err := o.call(ctx, o.recordHalt); err != nil {
			return err
		}
	}
	return nil
}

func (o *owner) recordHalt() error {
	next := o.record
	next.Halted = true
	if err := o.launcher.records.save(&next, true); err != nil {
		return driver.Classify(err)
	}
	o.record, o.kept, o.machine.halt = next, next.lasting(), halting
	return nil
}

// Pause implements movehost.Departure.
func (d *departure) Pause() {
	d.pausing.Lock()
	defer d.pausing.Unlock()
	for _, o := range d.running {
		o.setPaused(true)
	}
}

// Unmount implements movehost.Departure.
func (d *departure) Unmount(ctx context.Context) error {
	for _, id := range d.instances {
		if err := d.launcher.releaseVolumes(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// Seal implements movehost.Departure. It replaces the claim, so that a Delete that is waiting for
// it proceeds.
func (d *departure) Seal() {
	l := d.launcher
	l.mu.Lock()
	before := d.claim
	if before == nil {
		l.mu.Unlock()
		return
	}
	d.claim, d.sealed = l.claims.addSeal(before.ids), true
	l.mu.Unlock()
	l.endClaim(before)
	d.inOwners(func(o *owner) {
		o.record.Sealed = true
		o.act(l.life, action{})
	})
}

// Thaw implements movehost.Departure.
func (d *departure) Thaw() {
	l := d.launcher
	d.pausing.Lock()
	defer d.pausing.Unlock()
	l.mu.Lock()
	held := d.claim
	d.claim = nil
	l.mu.Unlock()
	if held == nil {
		return
	}
	d.inOwners(func(o *owner) {
		o.record.Sealed = false
		o.act(l.life, o.machine.thaw())
	})
	for _, id := range d.instances {
		if o := l.ownerOf(id); o != nil {
			o.setPaused(false)
		}
		l.mu.Lock()
		if l.departures[id] == d {
			delete(l.departures, id)
		}
		l.mu.Unlock()
	}
	l.endClaim(held)
}

// Drop implements movehost.Departure.
func (d *departure) Drop(ctx context.Context) error {
	l := d.launcher
	owners := d.inOwners(func(o *owner) {
		o.record.Disposal.Moved, o.record.Fill = true, nil
		if o.machine.want != cluster.WantDeleted {
			o.record.dispose(payload.Disposal{Purge: true})
			o.act(l.life, o.machine.command(cluster.WantDeleted, o.machine.generation))
		}
	})
	for _, o := range owners {
		select {
		case <-o.retired:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	var err error
	for _, id := range d.instances {
		if l.config.Restored != nil {
			err = errors.Join(err, l.config.Restored.Forget(id))
		}
	}
	return driver.Classify(err)
}

// inOwners queues a call in the owner of each instance that the node has, and returns those owners.
func (d *departure) inOwners(do func(*owner)) (owners []*owner) {
	for _, id := range d.instances {
		if o := d.launcher.ownerOf(id); o != nil {
			owners = append(owners, o)
			o.box.put(event{calls: []func(){func() {
				if !o.machine.gone {
					do(o)
				}
			}}})
		}
	}
	return owners
}

func (l *Launcher) ownerOf(id string) *owner {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.owners[id]
}

// call runs do in the owner's goroutine, and waits for it.
func (o *owner) call(ctx context.Context, do func() error) error {
	gone, done := errChanged(o.id, "was deleted"), make(chan error, 1)
	o.box.put(event{calls: []func(){func() {
		if o.machine.gone {
			done <- gone
		} else {
			done <- do()
		}
	}}})
	select {
	case err := <-done:
		return err
	case <-o.retired:
		return gone
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// interruptMove cancels the move of a frozen instance, because a command is waiting. A sealed
// instance waits for the controller's decision.
func (o *owner) interruptMove() {
	if !o.machine.frozen {
		return
	}
	l := o.launcher
	l.mu.Lock()
	defer l.mu.Unlock()
	if d := l.departures[o.id]; d != nil && d.claim != nil {
		d.claim.cancel(errChanged(o.name, "had to start, stop or change"))
	}
}

// checkStays refuses exec and cp in a frozen instance, because their writes might not be copied.
func (l *Launcher) checkStays(instance string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.departures[instance] != nil {
		return fmt.Errorf("%w: the instance is moving to another node or storage; try again when it has arrived", cluster.ErrConflict)
	}
	return nil
}
