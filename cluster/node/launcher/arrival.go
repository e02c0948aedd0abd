package launcher

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/node/data/move/movehost"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
)

// arrival implements movehost.Arrival.
type arrival struct {
	launcher  *Launcher
	instances []string
	installed bool // guarded by launcher.mu
}

// newcomer is an instance that is moving to the node, and has no owner yet. Launcher.mu guards it.
type newcomer struct {
	arrival   *arrival
	start     payload.Start // zero after a restart of the launcher
	resources cluster.Resources
	incoming  *record // of a VM that arrives live
}

// Reserve implements movehost.Host.
func (h moveHost) Reserve(instances []task.MovingInstance) (movehost.Arrival, error) {
	l, a := h.launcher, &arrival{launcher: h.launcher}
	defer l.reportStatusChange(false)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, i := range instances {
		if err := l.admitNewcomer(&i.Start); err != nil {
			a.release()
			return nil, err
		}
		n := &newcomer{arrival: a, start: i.Start, resources: i.Start.Spec.Requirements.Resources()}
		a.instances, l.newcomers[i.Start.Instance] = append(a.instances, i.Start.Instance), n
		l.allocated = l.allocated.Add(n.resources)
	}
	return a, nil
}

// admitNewcomer is admit for an instance that moves to the node. l.mu is held.
func (l *Launcher) admitNewcomer(s *payload.Start) error {
	switch id := s.Instance; {
	case l.maintenance:
		return fmt.Errorf("%w: node %s is being evacuated; choose another node", cluster.ErrNoCapacity, l.config.Hostname)
	case l.owners[id] != nil, l.newcomers[id] != nil, l.unreadable[id]:
		err := fmt.Errorf("%w: node %s has yet to delete an earlier copy of instance %s; try again", cluster.ErrConflict, l.config.Hostname, s.Name)
		return cluster.WithCause(err, cluster.CauseInterrupted)
	}
	refused := l.checkKind(s)
	if refused == nil {
		refused = l.checkRoom(s)
	}
	if refused != nil {
		return fmt.Errorf("%w: node %s cannot take instance %s: %s; choose another node", cluster.ErrNoCapacity, l.config.Hostname, s.Name, refused.reason)
	}
	return nil
}

// Reserved implements movehost.Host. restoreOne adds the records.
func (h moveHost) Reserved(instances []string) movehost.Arrival {
	l, a := h.launcher, &arrival{launcher: h.launcher, instances: instances}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range instances {
		l.newcomers[id] = &newcomer{arrival: a}
	}
	return a
}

// restoreNewcomer reports whether a record belongs to an arrival, and so gets no owner. l.mu is
// held.
func (l *Launcher) restoreNewcomer(r record) bool {
	n := l.newcomers[r.ID]
	if n == nil || !r.Incoming {
		delete(l.newcomers, r.ID) // it has received a command
		return false
	}
	n.incoming, n.resources = &r, r.Spec.Requirements.Resources()
	l.allocated = l.allocated.Add(n.resources)
	return true
}

// job returns a job whose record describes an instance as its Start will.
func (a *arrival) job(id string) (*job, error) {
	l := a.launcher
	l.mu.Lock()
	defer l.mu.Unlock()
	n := l.newcomers[id]
	if n == nil || n.arrival != a {
		return nil, fmt.Errorf("%w: the node has no reservation for instance %s", cluster.ErrNotFound, id)
	}
	j := &job{launcher: l, record: record{ID: id}, driver: l.drivers[n.start.Kind]}
	j.record.describe(&n.start)
	return j, nil
}

// Fetch implements movehost.Arrival.
func (a *arrival) Fetch(ctx context.Context, id string) error {
	j, err := a.job(id)
	if err != nil {
		return err
	}
	limit := a.launcher.config.scaled(deadlines[create])
	ctx, cancel := context.WithTimeoutCause(ctx, limit, overdue{"pull", limit})
	defer cancel()
	if puller, able := j.driver.(driver.Puller); able && j.record.Image == nil && j.record.Kind == cluster.KindContainer {
		return puller.Pull(ctx, j.instance())
	}
	_, err = j.image(ctx, func(string, string) {})
	return err
}

// Receive implements movehost.Arrival. The record is that of the previous generation, stopped.
func (a *arrival) Receive(ctx context.Context, id string) (instance driver.Instance, err error) {
	j, err := a.job(id)
	if err != nil {
		return instance, err
	}
	l, r := a.launcher, j.record
	instance = j.instance()
	instance.Network = driver.Network{MAC: r.MAC, Addresses: r.Addresses, Port: network.NodeEnd(id)} // only its Start names the subnet
	r.Arrived = arrived{Generation: r.Generation, Holders: map[string][]string{}}
	r.Incoming, r.Generation, r.Want, r.Settled = true, r.Generation-1, cluster.WantStopped, cluster.Stopped
	for _, v := range r.Volumes {
		volume := driver.Volume{ID: v.ID, Name: v.Name, Target: v.Target, ReadOnly: v.ReadOnly}
		if v.Storage == cluster.StorageCeph { // the caller knows the places of the others
			if volume.Place, r.Arrived.Holders[v.ID], err = l.findHolders(ctx, v); err != nil {
				return instance, cluster.Wrap(err, "volume %s", v.Name)
			}
		}
		instance.Volumes = append(instance.Volumes, volume)
	}
	l.mu.Lock()
	l.newcomers[id].incoming = &r
	l.mu.Unlock()
	if err := l.records.save(new(r), true); err != nil {
		return instance, driver.Classify(err)
	}
	instance.Secrets, err = j.secrets(ctx, func(string, string) {})
	return instance, err
}

// findHolders returns the place of a volume in shared storage, and the clients that have it open.
func (l *Launcher) findHolders(ctx context.Context, v payload.Volume) (place storage.Place, holders []string, err error) {
	keeper, err := l.keeperOf(v)
	if err != nil {
		return place, nil, err
	}
	if place, err = keeper.Find(ctx, v.ID); err == nil {
		err = place.Check()
	}
	if successor, able := keeper.(storage.Successor); able && err == nil {
		holders, err = successor.Holders(ctx, v.ID)
	}
	return place, holders, err
}

// Install implements movehost.Arrival.
func (a *arrival) Install() {
	a.launcher.mu.Lock()
	defer a.launcher.mu.Unlock()
	a.installed = true
}

// Settle implements movehost.Arrival.
func (a *arrival) Settle() {
	l := a.launcher
	defer l.reportStatusChange(false)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range a.instances {
		if n := l.newcomers[id]; n != nil && n.arrival == a && l.land(id) && n.incoming != nil {
			l.outbox.inventoryChanged()
		}
	}
}

// land ends the reservation of an installed instance, and gives an incoming VM its owner. It
// reports whether the instance had such a reservation. l.mu is held.
func (l *Launcher) land(id string) bool {
	n := l.newcomers[id]
	if n == nil || !n.arrival.installed {
		return false
	}
	delete(l.newcomers, id)
	l.allocated = l.allocated.Sub(n.resources)
	if n.incoming != nil {
		o := l.newOwner(*n.incoming)
		o.machine = restored(o.record, l.config.Boot)
		l.report(o, o.report())
		l.run(o)
	}
	return true
}

// Discard implements movehost.Arrival.
func (a *arrival) Discard(ctx context.Context) error {
	l := a.launcher
	defer l.reportStatusChange(false)
	for _, id := range a.instances {
		var incoming *record
		l.mu.Lock()
		if n := l.newcomers[id]; n != nil && n.arrival == a {
			incoming = n.incoming
		}
		l.mu.Unlock()
		if incoming == nil {
			continue
		}
		if d := l.drivers[incoming.Kind]; d != nil {
			if err := d.Delete(ctx, id); err != nil {
				return err
			}
		}
		if err := errors.Join(l.removeSecrets(id), l.records.remove(id)); err != nil {
			return driver.Classify(err)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	a.release()
	return nil
}

// release ends the arrival's reservations. launcher.mu is held.
func (a *arrival) release() {
	l := a.launcher
	for _, id := range a.instances {
		if n := l.newcomers[id]; n != nil && n.arrival == a {
			delete(l.newcomers, id)
			l.allocated = l.allocated.Sub(n.resources)
		}
	}
}

// awaited lists the instances that have data on the node, but no owner yet.
func (l *Launcher) awaited() (ids []string) {
	if keeper, ok := l.config.Restored.(interface{ Awaited() []string }); ok {
		ids = keeper.Awaited()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, n := range l.newcomers {
		if n.arrival.installed && n.incoming != nil {
			ids = append(ids, id)
		}
	}
	return slices.DeleteFunc(ids, func(id string) bool { return l.owners[id] != nil })
}

// mayHaveMovedHere reports whether an instance without a record may belong to the node after a
// move. That is so if the node has its own data or one of its volumes. A member of a `together`
// group may have moved without any data, but then it is past its first generation.
func (c Config) mayHaveMovedHere(s *payload.Start) bool {
	brought := func(v payload.Volume) bool { return cluster.ValidID(v.ID) && c.Mover.Token(v.ID) > 0 }
	grouped := s.Spec.Requirements.Together != "" && s.Generation > 1
	return c.Mover != nil && (grouped || c.Mover.Brought(s.Instance) || slices.ContainsFunc(s.Volumes, brought))
}

// tokensOf returns the tokens of those volumes that a move has installed.
func (c Config) tokensOf(volumes []string) (tokens map[string]uint64) {
	if c.Mover == nil {
		return nil
	}
	for _, id := range volumes {
		if token := c.Mover.Token(id); token > 0 {
			if tokens == nil {
				tokens = map[string]uint64{}
			}
			tokens[id] = token
		}
	}
	return tokens
}
