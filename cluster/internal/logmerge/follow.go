package logmerge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// follow prints new lines until all sources are over.
func (m *merger) follow(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var reading, printer sync.WaitGroup
	printer.Go(func() {
		for tick := time.Tick(mergeWindow); ctx.Err() == nil; {
			select {
			case <-tick:
				if err := m.lines.printDue(false); err != nil {
					cancel(err)
				}
			case <-ctx.Done():
			}
		}
	})
	start := func(r *logReader) {
		reading.Go(func() {
			if err := m.followOne(ctx, r); err != nil {
				cancel(err)
			}
		})
	}
	for _, r := range m.readers {
		start(r)
	}
	err := m.track(ctx, start)
	if err != nil {
		cancel(err)
	}
	m.update(nil, nil)
	reading.Wait()
	err = context.Cause(ctx)
	cancel(nil)
	printer.Wait()
	if failure := m.lines.printDue(true); err == nil {
		return failure
	}
	return err
}

// track follows the changes of the sources until they are over, or until End is closed.
func (m *merger) track(ctx context.Context, start func(*logReader)) error {
	look := func() (bool, error) {
		members, over, err := m.members(ctx)
		if err == nil {
			m.update(members, start)
		}
		return over, err
	}
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-m.logs.End:
			cancel()
		case <-watching.Done():
		}
	}()
	err := m.client.OnChange(watching, []string{api.ChangeInstance, "service", "job"}, look)
	if watching.Err() != nil && ctx.Err() == nil {
		_, err = look()
	}
	return err
}

// errNodeMissing ends a stream that would otherwise look like a quiet log.
var errNodeMissing = fmt.Errorf("%w: its node is unreachable", cluster.ErrUnavailable)

// update starts readers for new logs, and tells the others what has changed.
func (m *merger) update(members []api.Log, start func(*logReader)) {
	present := map[string]bool{}
	for _, now := range members {
		present[now.ID] = true
		r := m.readers[now.ID]
		if r == nil {
			start(m.add(now, -1))
		} else if *r.log.Swap(&now) != now {
			if interrupt := r.interrupt.Load(); interrupt != nil && now.State == cluster.Missing {
				(*interrupt)(errNodeMissing)
			}
			select {
			case r.changed <- struct{}{}:
			default:
			}
		}
	}
	for id, r := range m.readers {
		if !present[id] {
			close(r.changed)
			delete(m.readers, id)
		}
	}
}

// followOne reads a log after each change, and once more when changes have ended.
func (m *merger) followOne(ctx context.Context, r *logReader) error {
	var faults outage
	for more, pause := true, logRetry; ; {
		l, before := *r.log.Load(), r.lines
		var err error
		switch {
		case ctx.Err() != nil:
		case !more && m.logs.Previous:
			return m.forget(r, l)
		case m.readable(l):
			err = m.readNew(ctx, r, l, more && printing(l.State))
		}
		unreachable := m.waitsFor(err) && !errors.Is(err, cluster.ErrNotFound)
		warns := faults.note(l.State, unreachable, r.lines > before)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && !m.waitsFor(err), !more && faults.failures > lastRetries:
			return fmt.Errorf("the log of %s is incomplete: %w", m.logs.nameOf(l), err)
		case !more && !unreachable:
			return nil
		case warns && more:
			m.warn("waiting for the log of %s: %v", m.logs.nameOf(l), err)
		}
		// Only a log that will be kept can be polled slowly without losing its last lines.
		if pause = min(pause+logRetry/2, slowestPoll); r.lines > before || !m.logs.Previous && !unreachable {
			pause = logRetry
		}
		var retry <-chan time.Time
		if unreachable || printing(l.State) {
			retry = time.After(pause)
		}
		changed := r.changed
		if !more {
			changed = nil
		}
		select {
		case _, more = <-changed:
			pause = logRetry
		case <-retry:
		case <-ctx.Done():
			return nil
		}
	}
}

// outage counts the reads of a log that have failed in a row.
type outage struct {
	failures        int
	missing, warned bool
}

// note records the result of a read, and reports whether to warn, which happens once per outage.
// state is the instance's state when the read began. A read that returns lines and then fails
// starts a new outage.
func (o *outage) note(state cluster.State, failed, gotLines bool) (warn bool) {
	if !failed || gotLines || o.missing && state != cluster.Missing {
		*o = outage{}
	}
	if !failed {
		return false
	}
	o.failures, o.missing = o.failures+1, state == cluster.Missing
	warn = !o.warned && (o.missing || o.failures >= lastRetries)
	o.warned = o.warned || warn
	return warn
}

// forget gives up a log that the controller no longer lists.
func (m *merger) forget(r *logReader, l api.Log) error {
	if r.complete.IsZero() && (r.cursor.Position().Offset > 0 || !l.Ended.IsZero()) {
		m.warn("the log of %s is no longer kept, so its last lines may be missing", m.logs.nameOf(l))
	}
	return m.lines.add(mergedLine{order: r.order, after: &place{id: l.ID, gone: true}})
}

// readNew follows a running instance's log if a stream is free. Otherwise it waits for its turn,
// and reads what has been printed so far.
func (m *merger) readNew(ctx context.Context, r *logReader, l api.Log, running bool) error {
	if running && m.following.TryAcquire(1) {
		defer m.following.Release(1)
		ctx, interrupt := context.WithCancelCause(ctx)
		defer interrupt(nil)
		r.interrupt.Store(&interrupt)
		err := m.read(ctx, r, l, client.FollowLog)
		return cmp.Or(context.Cause(ctx), err)
	}
	if err := r.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer r.turn.Release(1)
	if err := m.polling.Acquire(ctx, 1); err != nil {
		return err
	}
	defer m.polling.Release(1)
	if running || m.logs.Previous && mayGrow(l) {
		return m.read(ctx, r, l, client.FinishedLines)
	}
	return m.read(ctx, r, l, client.WholeLog)
}
