package loop

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/store"
)

// Workers are the goroutines of a loop whose work takes long, such as tasks on nodes. There is at
// most one for each key. Get them from [Supervise].
type Workers struct {
	ctx    context.Context
	logger *slog.Logger
	group  sync.WaitGroup
	ended  chan struct{} // has room for one

	mu      sync.Mutex
	running map[string]*worker
}

type worker struct {
	cancel context.CancelFunc
	wanted bool // in this round
}

// Supervise is [Follow] for a loop with workers. Each round calls Keep for all work that should be
// going on; the other workers are cancelled, unless the round fails. A round also follows the end
// of each worker. Supervise returns when all have ended.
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

// Keep starts work, unless a worker with that key has yet to end. The round may have read its rows
// before such a worker ended, so work must read them again. An error is logged, and delays the next
// worker for the key.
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

// Sleep pauses, at most until ctx ends.
func Sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
