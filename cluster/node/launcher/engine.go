package launcher

import (
	"context"
	"errors"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/wait"
)

// engine watches one driver. It passes changes on to the owners. After the driver's engine was
// down, it makes them look at their carriers again, and has carriers without an owner removed. Such
// a carrier can appear at any time: an engine that was frozen may still finish what an earlier
// launcher asked for.
type engine struct {
	launcher  *Launcher
	driver    driver.Driver
	changes   <-chan string // since the first list
	suspected chan struct{}
	down      bool   // guarded by launcher.mu
	problem   string // why it is down; guarded by launcher.mu
	full      string // why it has no room for more, on a disk of its own; guarded by launcher.mu
}

const (
	listTimeout = 10 * time.Second
	listAgain   = time.Second // while the engine is down
	pingEvery   = 6 * time.Second
)

// recheck makes run check the engine, because it did not answer.
func (e *engine) recheck() { signal(e.suspected) }

func (e *engine) run(ctx context.Context) {
	again := time.NewTimer(0)
	if !e.isDown() {
		again.Stop()
	}
	defer again.Stop()
	if pinger, able := e.driver.(driver.Pinger); able {
		e.launcher.group.Go(func() { e.ping(ctx, pinger) })
	}
	for {
		missed := false
		select {
		case id, open := <-e.changes:
			switch {
			case !open:
				return
			case id != "":
				if !e.launcher.notify(id, event{changed: true}) {
					e.launcher.group.Go(func() { e.find(ctx, id) })
				}
				continue
			}
			missed = true
		case <-e.suspected:
		case <-again.C:
		}
		if !e.check(ctx, missed) {
			again.Reset(e.launcher.config.scaled(listAgain))
		}
	}
}

// ping has an engine checked when it stops answering. A frozen engine keeps its connections open,
// so nothing else would notice that while the node is idle.
func (e *engine) ping(ctx context.Context, pinger driver.Pinger) {
	for wait.Sleep(ctx, pingEvery) == nil {
		limited, cancel := context.WithTimeout(ctx, pingEvery/2)
		if !e.isDown() && pinger.Ping(limited) != nil {
			e.recheck()
		}
		cancel()
	}
}

// check asks the engine which carriers it has and says whether it answered. If changes may have
// been missed, the owners look again.
func (e *engine) check(ctx context.Context, missed bool) bool {
	statuses, err := e.list(ctx)
	if ctx.Err() != nil {
		return true
	}
	if changed := e.setDown(err); err == nil && (changed || missed) {
		e.launcher.adopt(e.driver.Kind(), statuses)
		e.launcher.engineBack(e.driver.Kind())
	}
	return err == nil
}

func (e *engine) list(ctx context.Context) ([]driver.Status, error) {
	limited, cancel := context.WithTimeout(ctx, e.launcher.config.scaled(listTimeout))
	defer cancel()
	return e.driver.List(limited)
}

// find looks at a carrier without an owner until the engine answers. Usually the carrier was just
// removed; otherwise it is adopted. This runs beside run, because a single carrier can block an
// engine's answer.
func (e *engine) find(ctx context.Context, id string) {
	for attempt := 1; ctx.Err() == nil; attempt++ {
		status, err := e.look(ctx, id)
		if err == nil {
			if status.Condition != driver.Absent {
				e.launcher.adopt(e.driver.Kind(), []driver.Status{status})
			}
			return
		}
		if attempt == 1 && ctx.Err() == nil {
			e.launcher.logger.Warn("cannot look at a carrier without an owner; retrying", "instance", bounded(id), "error", err)
		}
		e.recheck()
		select {
		case <-time.After(e.launcher.config.scaled(backoff(attempt))):
		case <-ctx.Done():
		}
	}
}

func (e *engine) look(ctx context.Context, id string) (driver.Status, error) {
	limited, cancel := context.WithTimeout(ctx, e.launcher.config.scaled(deadlines[look]))
	defer cancel()
	return e.driver.Status(limited, id)
}

func (e *engine) isDown() bool {
	e.launcher.mu.Lock()
	defer e.launcher.mu.Unlock()
	return e.down
}

// setDown records why the engine is down; nil means that it is up. It says whether the engine was
// in the other state before.
func (e *engine) setDown(reason error) bool {
	e.launcher.mu.Lock()
	down := reason != nil
	news := e.down != down
	if news && down { // the first error only, because each new text would be reported
		if e.problem = bounded(reason.Error()); errors.Is(reason, context.DeadlineExceeded) {
			e.problem = "it accepts requests, and does not answer them in time"
		}
	}
	e.down = down
	e.launcher.mu.Unlock()
	switch {
	case !news:
		return false
	case down:
		e.launcher.logger.Warn("engine does not answer; its instances keep their last known state until it does", "kind", e.driver.Kind(), "error", reason)
	default:
		e.launcher.logger.Info("engine answers again", "kind", e.driver.Kind())
	}
	e.launcher.reportStatusChange(true)
	return true
}

// lookForRoom asks the engines that have disks of their own whether there is space.
func (l *Launcher) lookForRoom(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, l.config.scaled(listTimeout))
	defer cancel()
	for kind, d := range l.drivers {
		housed, able := d.(driver.Housed)
		if !able {
			continue
		}
		full := bounded(housed.Full(ctx))
		l.mu.Lock()
		l.engines[kind].full = full
		l.mu.Unlock()
	}
}

// notify passes an event to an instance's owner and says whether there is one.
func (l *Launcher) notify(id string, m event) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	o := l.owners[id]
	if o != nil {
		o.box.put(m)
	}
	return o != nil
}

// engineBack tells all owners of a kind that their engine answers again.
func (l *Launcher) engineBack(kind cluster.Kind) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, o := range l.owners {
		if o.reported.Kind == kind {
			o.box.put(event{engineBack: true})
		}
	}
}

// adopt gives carriers without a record an owner that deletes them.
func (l *Launcher) adopt(kind cluster.Kind, statuses []driver.Status) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, status := range statuses {
		if l.owners[status.ID] != nil || l.newcomers[status.ID] != nil || l.unreadable[status.ID] || !cluster.ValidID(status.ID) {
			continue
		}
		l.logger.Info("removing a carrier that has no record", "instance", status.ID, "kind", kind)
		o := l.newOwner(record{ID: status.ID, Kind: kind, Generation: status.Generation})
		o.orphan = true
		o.record.dispose(payload.Disposal{})
		o.machine.setWanted(cluster.WantDeleted, status.Generation)
		l.report(o, o.report())
		l.run(o)
	}
}

// firstList lists an engine's carriers before any owner works. Changes are watched from here on,
// until ctx ends.
func (e *engine) firstList(ctx context.Context) (map[string]driver.Status, error) {
	e.changes = e.driver.Watch(ctx)
	statuses, err := e.list(ctx)
	switch {
	case errors.Is(err, cluster.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
		e.setDown(err)
		return nil, nil
	case err != nil:
		return nil, err
	}
	found := make(map[string]driver.Status, len(statuses))
	for _, status := range statuses {
		found[status.ID] = status
	}
	return found, nil
}
