package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/transfer"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/wait"
)

// explanationWait is how long a source whose stream has broken waits for the target's reason.
const explanationWait = time.Second

// call passes a step to the source's session, and its result back.
type call struct {
	step   task.MoveStep
	report task.Report
	done   chan struct{} // closed after result and err are set
	result task.Result
	err    error
}

// source is the session of an attempt's source.
type source struct {
	*Mover
	attempt *attempt
	request task.Move
	current atomic.Pointer[call]
	workers sync.WaitGroup

	link      *transfer.Link // nil in a conversion
	converted atomic.Int64   // bytes that a conversion has copied
	notices   chan notice
	manifest  manifest
	copies    []*directoryCopy
	progress  progress
	warnings  []string

	emigrations []*emigration
	proceed     chan struct{} // closed when the VMs may pause
	pausing     sync.Once
	paused      atomic.Pointer[time.Time]
}

// begin opens the source's session, and runs its first step.
func (m *Mover) begin(ctx context.Context, step task.Move, report task.Report) (task.Result, error) {
	a, err := m.newAttempt(step)
	if err != nil {
		return task.Result{}, err
	}
	a.Outgoing, a.calls = true, make(chan *call)
	s := &source{Mover: m, attempt: a, request: step, notices: make(chan notice, 3), proceed: make(chan struct{})}
	if err := m.open(a, s.run); err != nil {
		return task.Result{}, err
	}
	return m.proceed(ctx, step, report)
}

// proceed passes a step to its session. The session ends if ctx does meanwhile.
func (m *Mover) proceed(ctx context.Context, step task.Move, report task.Report) (task.Result, error) {
	a := m.find(step.Attempt)
	if a == nil || a.calls == nil {
		return task.Result{}, m.noSession(step.Attempt)
	}
	defer context.AfterFunc(ctx, func() { a.cancel(context.Cause(ctx)) })()
	c := &call{step: step.Step, report: report, done: make(chan struct{})}
	select {
	case a.calls <- c:
	case <-a.ended:
		return task.Result{}, m.noSession(step.Attempt)
	}
	<-c.done
	return c.result, c.err
}

// run runs the session's steps in order.
func (s *source) run(ctx context.Context) (err error) {
	defer func() {
		s.attempt.cancel(err)
		if s.link != nil {
			_ = s.link.Close() // the target has confirmed, or the attempt has failed
		}
		s.workers.Wait()
		for _, c := range s.copies {
			c.sender.Close()
		}
	}()
	for _, next := range []struct {
		step task.MoveStep
		run  func(context.Context) (task.Result, error)
	}{{task.MoveBegin, s.begin}, {task.MoveCopy, s.copy}, {task.MoveFinish, s.finish}} {
		c, err := s.await(ctx)
		if err != nil {
			return err
		}
		if c.step == next.step {
			c.result, err = next.run(ctx)
		} else {
			err = fmt.Errorf("%w: the move's next step is %s, not %s", cluster.ErrConflict, next.step, c.step)
		}
		c.err = s.explain(ctx, err)
		if close(c.done); c.err != nil {
			return c.err
		}
	}
	return nil
}

func (s *source) await(ctx context.Context) (*call, error) {
	select {
	case c := <-s.attempt.calls:
		s.current.Store(c)
		return c, nil
	case <-time.After(s.scaled(task.MoveIdle)):
		return nil, interrupted("the controller has not continued the move")
	case <-ctx.Done():
		return nil, s.explain(ctx, ctx.Err())
	}
}

// explain returns the root cause of a step's failure, which may be on the target.
func (s *source) explain(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	hasTarget := s.link != nil || s.attempt.received != nil
	if err = driver.Classify(err); hasTarget && (errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrNoCapacity)) {
		_ = wait.Sleep(ctx, s.scaled(explanationWait))
	}
	if ctx.Err() != nil {
		err = driver.Classify(context.Cause(ctx))
	}
	if errors.Is(err, cluster.ErrUnavailable) {
		return cluster.WithCause(err, cluster.CauseInterrupted)
	}
	return err
}

// listen receives the target's notices. It ends the session if the target or the link fails.
func (s *source) listen(control control) {
	for range cap(s.notices) {
		var n notice
		if err := control.Decode(&n); err != nil {
			s.attempt.cancel(interrupted("the connection to the move's target has ended: %v", cmp.Or(s.link.Err(), err)))
			return
		} else if n.Error != "" {
			s.attempt.cancel(n.err())
			return
		}
		s.notices <- n
	}
}

// expect waits until the target has reached its next milestone.
func (s *source) expect(ctx context.Context, next milestone) error {
	select {
	case n := <-s.notices:
		if n.Reached != next {
			return fmt.Errorf("%w: the move's target has sent %.32q in place of %q; upgrade both nodes", cluster.ErrInvalid, n.Reached, next)
		}
		s.warnings = append(s.warnings, n.Warnings...)
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s *source) bandwidth() int64 { return cmp.Or(s.request.Options.Bandwidth, s.config.Bandwidth) }
