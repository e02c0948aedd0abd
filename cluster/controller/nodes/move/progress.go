package move

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// noteEvery is the least time between two writes of a move's progress.
const noteEvery = time.Second

// callWithProgress runs a step on the source, and stores its progress.
func (s *session) callWithProgress(ctx context.Context, step task.MoveStep) (task.Result, error) {
	var latest atomic.Pointer[cluster.CopyProgress]
	reported := make(chan struct{}, 1)
	noting, stop := context.WithCancel(ctx)
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		var e estimator
		for {
			select {
			case <-noting.Done():
				return
			case <-reported:
			}
			p := *latest.Load()
			left := e.left(p, time.Now())
			_, err := s.change(noting, s.move, func(_ store.Tx, m *cluster.Move) error {
				m.Progress, m.Left = p, cluster.Duration(left)
				return nil
			})
			if err != nil && noting.Err() == nil && !errors.Is(err, errOvertaken) {
				s.Logger.Warn("cannot record the progress of a move", slog.Any("error", err))
			}
			loop.Sleep(noting, noteEvery)
		}
	})
	return s.call(ctx, s.move, s.move.From, task.Move{Step: step}, func(p cluster.CopyProgress) {
		p.Step = state.Clip(p.Step)
		latest.Store(&p)
		select {
		case reported <- struct{}{}:
		default:
		}
	})
}

// estimator predicts the time left from the recent rate.
type estimator struct {
	samples []sample // oldest first
}

type sample struct {
	done int64
	at   time.Time
}

// rateSamples is how many reports the rate is measured over.
const rateSamples = 15

// left takes a report, and returns the time left in whole seconds; zero if that is unknown.
func (e *estimator) left(p cluster.CopyProgress, now time.Time) time.Duration {
	if n := len(e.samples); n > 0 && p.Done < e.samples[n-1].done { // a new pass
		e.samples = nil
	}
	e.samples = append(e.samples[max(0, len(e.samples)-rateSamples+1):], sample{p.Done, now})
	first := e.samples[0]
	if p.Done <= first.done || p.Total <= p.Done {
		return 0
	}
	const longest = 365 * 24 * time.Hour // so that it does not overflow
	left := float64(now.Sub(first.at)) * float64(p.Total-p.Done) / float64(p.Done-first.done)
	return max(time.Second, time.Duration(min(left, float64(longest))).Round(time.Second))
}
