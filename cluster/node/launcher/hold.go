package launcher

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// holdPatience is how long an operation waits for a task before it cancels the task.
const holdPatience = 10 * time.Second

// claim is a lock on instances and volumes. A task's hold is exclusive, and an operation's use is
// shared with other operations.
type claim struct {
	ids    []string                // of instances and volumes
	cancel context.CancelCauseFunc // of the task; nil for an operation
	ended  chan struct{}
	seal   bool // a hold that cannot be cancelled, and that a deletion ignores
}

// claims are the present claims by id. Launcher.mu guards them.
type claims map[string][]*claim

// add makes a claim.
func (all claims) add(ids []string, cancel context.CancelCauseFunc) *claim {
	c := &claim{ids: ids, cancel: cancel, ended: make(chan struct{})}
	for _, id := range ids {
		all[id] = append(all[id], c)
	}
	return c
}

// addSeal makes the claim of a move's sealed source.
func (all claims) addSeal(ids []string) *claim {
	c := all.add(ids, func(error) {})
	c.seal = true
	return c
}

// blocking returns a hold that an operation must wait for, or nil.
func (all claims) blocking(ids []string, op operation) *claim {
	for _, id := range ids {
		for _, c := range all[id] {
			if c.cancel != nil && (!c.seal || op != remove) {
				return c
			}
		}
	}
	return nil
}

// conflict returns a claim on one of the ids, or nil.
func (all claims) conflict(ids []string) *claim {
	for _, id := range ids {
		if len(all[id]) > 0 {
			return all[id][0]
		}
	}
	return nil
}

func (l *Launcher) endClaim(c *claim) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range c.ids {
		if l.claims[id] = slices.DeleteFunc(l.claims[id], func(other *claim) bool { return other == c }); len(l.claims[id]) == 0 {
			delete(l.claims, id)
		}
	}
	close(c.ended)
}

// use claims an instance and volumes for an operation, and waits until no task holds them. No new
// task can hold them meanwhile. It calls waiting if it blocks.
func (l *Launcher) use(ctx context.Context, op operation, ids []string, name string, waiting func()) (release func(), err error) {
	l.mu.Lock()
	own, hold := l.claims.add(ids, nil), l.claims.blocking(ids, op)
	l.mu.Unlock()
	release = func() { l.endClaim(own) }
	if hold == nil {
		return release, nil
	}
	waiting()
	for overdue := time.Now().Add(l.config.scaled(holdPatience)); hold != nil; {
		cancel := hold.cancel
		timer := time.AfterFunc(time.Until(overdue), func() {
			cancel(fmt.Errorf("%w: the copy was cancelled, because instance %s had to start, stop or change; try again", cluster.ErrConflict, name))
		})
		select {
		case <-hold.ended:
		case <-ctx.Done():
		}
		if timer.Stop(); ctx.Err() != nil {
			release()
			return nil, context.Cause(ctx)
		}
		l.mu.Lock()
		hold = l.claims.blocking(ids, op)
		l.mu.Unlock()
	}
	return release, nil
}

// awaitHolds waits until no task holds the job's instance or volumes.
func (j *job) awaitHolds(ctx context.Context) (release func(), err error) {
	if j.operation == look || j.operation == connect || j.operation == disconnect {
		return func() {}, nil
	}
	ids := []string{j.record.ID}
	if j.operation == change {
		ids = append(ids, j.order.Volume.ID)
	}
	for _, v := range slices.Concat(j.record.Volumes, j.record.Fill) {
		ids = append(ids, v.ID)
	}
	if j.operation == stop { // the record may have the volumes of the next generation already
		used, _ := j.launcher.records.used(&j.record)
		ids = append(ids, used...)
	}
	return j.launcher.use(ctx, j.operation, ids, j.record.Name, func() {
		j.owner.release()
		j.progress("snapshot", "waiting for a copy of its data")
	})
}

// host implements driver.Host for one task.
type host struct {
	launcher *Launcher
	cancel   context.CancelCauseFunc
}

// Hold implements driver.Host.
func (h host) Hold(ctx context.Context, instance string, volumes []string) (held []driver.Held, release func(), err error) {
	l := h.launcher
	own, held, err := h.claim(ctx, instance, volumes)
	if err != nil {
		return nil, nil, err
	}
	release = func() {
		for _, one := range held {
			one.Guard.(*guard).release()
		}
		l.endClaim(own)
	}
	for i, one := range held {
		status, err := l.engines[one.Driver.Kind()].look(ctx, one.ID)
		if err != nil {
			release()
			return nil, nil, fmt.Errorf("instance %s: %w", one.Name, driver.Classify(err))
		}
		held[i].Running = status.Condition == driver.Running
	}
	return held, release, nil
}

// claim waits until nobody else has a claim on the volumes or on the instances that use them.
func (h host) claim(ctx context.Context, instance string, volumes []string) (*claim, []driver.Held, error) {
	l := h.launcher
	var moving []driver.Held
	for {
		l.mu.Lock()
		if slices.ContainsFunc(moving, func(one driver.Held) bool { return l.owners[one.ID] == nil }) {
			l.mu.Unlock() // its volumes in shared storage are still in reach, but in use elsewhere
			return nil, nil, fmt.Errorf("%w: its data has moved to another node meanwhile; try again", cluster.ErrConflict)
		}
		held, ids := l.having(instance, volumes), slices.Clone(volumes)
		for _, one := range held {
			ids = append(ids, one.ID)
		}
		if instance != "" && !slices.Contains(ids, instance) {
			l.mu.Unlock()
			return nil, nil, fmt.Errorf("%w: the node does not have instance %s; it may just have been deleted", cluster.ErrNotFound, bounded(instance))
		}
		other := l.claims.conflict(ids)
		if other == nil {
			defer l.mu.Unlock()
			return l.claims.add(ids, h.cancel), held, nil
		}
		moving = slices.DeleteFunc(held, func(one driver.Held) bool { return l.departures[one.ID] == nil })
		l.mu.Unlock()
		select {
		case <-other.ended:
		case <-ctx.Done():
			return nil, nil, context.Cause(ctx)
		}
	}
}

// having returns the given instance, and all that use one of the volumes. l.mu is held.
func (l *Launcher) having(instance string, volumes []string) (held []driver.Held) {
	for _, o := range l.owners {
		d := l.drivers[o.reported.Kind]
		if d != nil && (o.id == instance || slices.ContainsFunc(o.volumes, func(v payload.Volume) bool { return slices.Contains(volumes, v.ID) })) {
			held = append(held, driver.Held{ID: o.id, Name: cmp.Or(o.name, o.id), Driver: d, Guard: &guard{owner: o, driver: d}})
		}
	}
	sorting.Sort(held, func(a, b driver.Held) int { return cmp.Compare(a.ID, b.ID) })
	return held
}
