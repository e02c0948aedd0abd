package loop

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Workers runs a loop's long work, such as tasks on nodes, in at most one goroutine per key.
// [Supervise] creates it.
type Workers struct {
	ctx    context.Context
	logger *slog.Logger
	group  sync.WaitGroup
	ended  chan struct{} // buffered, with capacity 1

	mu      sync.Mutex
	running map[string]*worker
}

type worker struct {
	cancel context.CancelFunc
	wanted bool // in this round
}

// Supervise is [Follow] for a loop with workers. Each round calls Keep for all work that should be
// running. Other workers are cancelled, unless the round fails. A worker's exit also triggers a
// round. Supervise returns after all workers have exited.
func Supervise(ctx context.Context, env Env, round func(context.Context, *Workers) (due time.Time, err error), tables ...store.AnyTable) error {
	ctx, cancel := context.WithCancel(ctx)
	w := &Workers{ctx: ctx, logger: env.Logger, ended: make(chan struct{}, 1), running: map[string]*worker{}}
	defer w.group.Wait()
	defer cancel()
	return follow(ctx, env, w.ended, func(ctx context.Context) (time.Time, error) {
		due, err := round(ctx, w)
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, running := range w.running {
			if !running.wanted && err == nil {
				running.cancel()
			}
			running.wanted = false
		}
		return due, err
	}, tables)
}

// Keep starts work, unless a worker with that key is still running. The round may have read its
// rows before such a worker exited, so work must read them again. An error is logged, and delays
// the next worker for the key.
func (w *Workers) Keep(key string, work func(context.Context) error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if running := w.running[key]; running != nil {
		running.wanted = true
		return
	}
	ctx, cancel := context.WithCancel(w.ctx)
	w.running[key] = &worker{cancel: cancel, wanted: true}
	w.group.Go(func() {
		defer cancel()
		if err := work(ctx); err != nil && ctx.Err() == nil {
			w.logger.Warn("a control loop's worker failed; retrying", slog.String("work", key), slog.Any("error", err))
			Sleep(ctx, retryAfter)
		}
		w.mu.Lock()
		delete(w.running, key)
		w.mu.Unlock()
		select {
		case w.ended <- struct{}{}:
		default:
		}
	})
}

// Sleep waits for a duration, or until ctx ends.
func Sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
