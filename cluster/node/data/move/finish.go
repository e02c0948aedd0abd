package move

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/precopy"
)

const (
	// staleAfter is the age at which an early pass is repeated before the stop.
	staleAfter = 5 * time.Second
	// stopLimit is added to the grace time for the deadline of a stop. The time scale applies.
	stopLimit = 30 * time.Second
	// bestRate, in bytes per second, is assumed if no pass has run at full speed. It may be
	// optimistic, because max_pause ends a last pass that takes longer.
	bestRate = 1 << 30

	parallelPasses = 8
)

func (s *source) maxPause() time.Duration {
	return time.Duration(cmp.Or(s.request.Options.MaxPause, cluster.DefaultMovePause))
}

func (s *source) grace(id string) time.Duration {
	i := s.request.MoveSet.Instances[slices.IndexFunc(s.request.MoveSet.Instances, func(i task.MovingInstance) bool { return i.Start.Instance == id })]
	return cmp.Or(i.Grace, time.Duration(i.Start.Spec.StopGrace))
}

// stoppers returns the running instances that the session stops itself. A VM's driver stops a VM.
func (s *source) stoppers(running func(task.MovingInstance) bool) []task.MovingInstance {
	vms := s.manifest.ids()
	return slices.DeleteFunc(slices.Clone(s.request.MoveSet.Instances), func(i task.MovingInstance) bool {
		return !running(i) || slices.Contains(vms, i.Start.Instance)
	})
}

// checkPause refuses a move whose last pass would not fit into max_pause.
func (s *source) checkPause() error {
	if len(s.stoppers(func(i task.MovingInstance) bool { return i.Running })) == 0 {
		return nil
	}
	var left int64
	var rate float64
	for _, c := range s.copies {
		left, rate = left+c.last.Deferred, max(rate, c.rate)
	}
	if rate == 0 || s.bandwidth() > 0 {
		rate = max(rate, bestRate)
	}
	if needed := time.Duration(float64(left) / rate * float64(time.Second)); needed > s.maxPause() {
		return fmt.Errorf("%w: %d MiB of files keep changing, and copying them would need a pause of about %s; "+
			"nothing was stopped; raise --max-pause from %s, or stop the instance first",
			cluster.ErrTimeout, left>>20, needed.Round(time.Millisecond), s.maxPause())
	}
	return nil
}

// finish stops or pauses the instances, completes the target's copy, and seals the source.
func (s *source) finish(ctx context.Context) (result task.Result, err error) {
	for _, c := range s.copies {
		if time.Since(c.passed) > s.scaled(staleAfter) {
			if err := c.pass(ctx, precopy.Early); err != nil {
				return result, err
			}
		}
	}
	if err := s.checkPause(); err != nil {
		return result, err
	}
	if err := s.freeze(ctx); err != nil {
		return result, err
	}
	departure := s.attempt.departure
	stoppers := s.stoppers(func(i task.MovingInstance) bool { return departure.Running(i.Start.Instance) })
	if len(stoppers) > 0 || slices.ContainsFunc(s.manifest.VMs, func(one vm) bool { return one.Running && one.Blueprint == nil }) {
		if err := departure.Halt(ctx); err != nil {
			return result, err
		}
	}
	if err := s.stop(ctx, stoppers); err != nil {
		return result, err
	}
	if err := s.lastPass(ctx, len(stoppers) > 0); err != nil {
		return result, err
	}
	if err := s.prepare(s.attempt); err != nil {
		return result, err
	}
	departure.Seal()
	if since := s.paused.Load(); since != nil {
		result.Pause = time.Since(*since)
	}
	for _, c := range s.copies {
		if c.last.Skipped > 0 {
			s.warnings = append(s.warnings, fmt.Sprintf("%s: sockets and devices are not copied, such as %.100q (%d in all)", c.name, c.last.Example, c.last.Skipped))
		}
	}
	result.Stored, result.Warnings = s.converted.Load(), s.warnings
	if s.link != nil {
		result.Stored = s.link.Sent()
	}
	return result, nil
}

// pause is called when the downtime begins.
func (s *source) pause() {
	s.pausing.Do(func() {
		s.paused.Store(new(time.Now()))
		if s.link != nil {
			s.link.Limit(0)
		}
		s.attempt.departure.Pause()
	})
}

// stop stops instances at the same time, because they may share a volume.
func (s *source) stop(ctx context.Context, instances []task.MovingInstance) error {
	var stops errgroup.Group
	for _, i := range instances {
		s.progress.setStep("stopping")
		s.pause()
		stops.Go(func() error {
			grace := s.grace(i.Start.Instance)
			ctx, cancel := context.WithTimeout(ctx, grace+s.scaled(stopLimit))
			defer cancel()
			return cluster.Wrap(s.host.Driver(i.Start.Kind).Stop(ctx, i.Start.Instance, grace), "stop instance %s", i.Start.Name)
		})
	}
	return stops.Wait()
}

// lastPass returns when the target has confirmed its copy. If instances have stopped, max_pause
// bounds all of it. A VM's driver bounds its own pause, and the confirmation gets as long again.
func (s *source) lastPass(ctx context.Context, stopped bool) error {
	limit := func() *time.Timer {
		return time.AfterFunc(s.maxPause(), func() {
			s.attempt.cancel(fmt.Errorf("%w: the last pass needs a pause of more than %s, so the instances resume on their node; "+
				"raise --max-pause, or stop them first", cluster.ErrTimeout, s.maxPause()))
		})
	}
	if stopped {
		defer limit().Stop()
	}
	close(s.proceed)
	var passes errgroup.Group
	passes.SetLimit(parallelPasses)
	passes.Go(func() error { return s.attempt.departure.Unmount(ctx) }) // the target's fence would discard cached writes
	for _, c := range s.copies {
		s.progress.setStep("copying the last changes")
		passes.Go(func() error {
			err := c.pass(ctx, precopy.Frozen)
			if err != nil {
				s.attempt.cancel(s.explain(ctx, err))
			}
			return err
		})
	}
	if err := passes.Wait(); err != nil {
		return err
	}
	if err := s.awaitVMs(ctx, func(e *emigration) <-chan struct{} { return e.done }); err != nil {
		return err
	}
	if !stopped && s.paused.Load() != nil {
		defer limit().Stop()
	}
	return s.expect(ctx, complete)
}
