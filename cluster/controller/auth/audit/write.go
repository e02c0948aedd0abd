package audit

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	// delay gathers records into one transaction, and keeps it out of the way of the work that the
	// request has just caused.
	delay = 500 * time.Millisecond
	// lastWrite is how long a controller that stops waits for the store.
	lastWrite = 2 * time.Second

	perTransaction = 120
)

// Start stores records in the background until stop is called, whether or not ctx ends. stop stores
// those that are still queued. While the store refuses records, they stay queued.
func (l *Log) Start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	running.Go(func() { l.run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

func (l *Log) run(ctx context.Context) {
	for failing := false; ctx.Err() == nil; {
		if !failing {
			select {
			case <-l.wake:
			case <-ctx.Done():
			}
		}
		if wait.Sleep(ctx, delay) != nil {
			break
		}
		err := errors.Join(l.write(ctx), l.trim(ctx))
		if err != nil && !failing && ctx.Err() == nil {
			l.logger.Warn("cannot store audit records; retrying", "error", err)
		}
		failing = err != nil
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastWrite)
	defer cancel()
	if err := l.write(last); err != nil {
		l.logger.Warn("cannot store the last audit records; they are only in this log", "error", err)
	}
}

// queued returns copies of the records that wait, oldest first.
func (l *Log) queued() (all []Record) {
	l.mu.Lock()
	for _, queue := range l.queues {
		all = append(all, queue...)
	}
	l.mu.Unlock()
	sorting.Sort(all, byID)
	return all
}

// write stores the queued records. A repeated write is harmless, because they keep their ids.
func (l *Log) write(ctx context.Context) error {
	for batch := range slices.Chunk(l.queued(), perTransaction) {
		_, err := l.store.Update(ctx, func(tx store.Tx) (err error) {
			for _, record := range batch {
				err = errors.Join(err, state.Audit.Put(tx, record))
			}
			return err
		})
		if err != nil {
			return err
		}
		l.dequeue(batch)
	}
	return nil
}

func (l *Log) dequeue(stored []Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, record := range stored {
		group := record.Group()
		switch queue := l.queues[group]; {
		case queue[0].ID != record.ID: // dropped during the write, so it was counted as omitted
			queue[0].Omitted -= record.Omitted + 1
		case len(queue) == 1:
			delete(l.queues, group)
		default:
			l.queues[group] = queue[1:]
		}
	}
}

// trim deletes the oldest records of each group that has too many, and those of deleted tenants.
func (l *Log) trim(ctx context.Context) error {
	for more := true; more; {
		_, err := l.store.Update(store.MakingRoom(ctx), func(tx store.Tx) (err error) {
			// Not from tx, which would have to protect every tenant's row. Records that were
			// surplus once stay so.
			ids := surplus(l.store.Latest(), perTransaction)
			more = len(ids) == perTransaction
			for _, id := range ids {
				if state.Audit.Has(tx, id) { // unless another controller was faster
					err = errors.Join(err, state.Audit.Delete(tx, id))
				}
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// surplus returns the ids of up to limit records that are not to be kept.
func surplus(r store.Reader, limit int) (ids []string) {
	for group, used := range state.Audit.Tallies(r, state.ByAuditGroup) {
		left := int(used.Rows)
		for record := range state.Audit.By(r, state.ByAuditGroup, group) {
			if len(ids) == limit {
				return ids
			}
			orphan := record.Tenant != "" && !state.Tenants.Has(r, record.Tenant)
			if !orphan && left <= bounds[record.Class].stored {
				break
			}
			ids = append(ids, record.ID)
			left -= record.Weight()
		}
	}
	return ids
}
