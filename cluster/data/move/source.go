package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/data/precopy"
	"github.com/ciaocloud/ciao/cluster/data/task"
	"github.com/ciaocloud/ciao/cluster/data/transfer"
	"github.com/ciaocloud/ciao/cluster/driver"
	"github.com/ciaocloud/ciao/internal/wait"
)

// explanationWait is how long a source whose stream has broken waits for the target's reason.
const explanationWait = time.Second

// call is a step that the source's session works on.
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

	link     *transfer.Link
	notices  chan notice
	manifest manifest
	copies   []*directoryCopy
	progress progress
	warnings []string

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
	lost := interrupted("%s has no session of the move; it may have restarted, or lost its connection", m.host.Name())
	a := m.find(step.Attempt)
	if a == nil || a.calls == nil {
		return task.Result{}, lost
	}
	defer context.AfterFunc(ctx, func() { a.cancel(context.Cause(ctx)) })()
	c := &call{step: step.Step, report: report, done: make(chan struct{})}
	select {
	case a.calls <- c:
	case <-a.ended:
		return task.Result{}, lost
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
		return nil, context.Cause(ctx)
	}
}

// explain returns the first cause of a step's failure, which may be on the target.
func (s *source) explain(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if err = driver.Classify(err); s.link != nil && (errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrNoCapacity)) {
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

// begin finds the data, and offers it to the target.
func (s *source) begin(ctx context.Context) (result task.Result, err error) {
	if s.link, err = s.config.Port.Connect(ctx, s.request.Attempt, s.request.Ticket, s.request.Address); err != nil {
		return result, err
	}
	context.AfterFunc(ctx, func() { _ = s.link.Close() }) // it ends blocked reads and writes
	s.link.Limit(s.bandwidth())
	conn, err := s.link.Stream(ctx, controlStream)
	if err != nil {
		return result, err
	}
	control := newControl(conn)
	s.workers.Go(func() { s.listen(control) })
	if result.Live, err = s.describe(ctx); err != nil {
		return result, err
	}
	if err := s.create(s.attempt, s.manifest); err != nil {
		return result, err
	}
	if err := control.Encode(s.manifest); err != nil {
		return result, err
	}
	if err := s.expect(ctx, accepted); err != nil {
		return result, err
	}
	return result, s.openCopies(ctx)
}

func (s *source) bandwidth() int64 { return cmp.Or(s.request.Options.Bandwidth, s.config.Bandwidth) }

// describe makes the manifest, and reports whether all running instances move live.
func (s *source) describe(ctx context.Context) (live bool, err error) {
	for _, i := range s.request.Cargo.Instances {
		if i.Running && i.Start.Spec.OnExit == cluster.RunOnce {
			return false, fmt.Errorf("%w: instance %s runs only once, so it cannot be interrupted; wait until it has ended", cluster.ErrConflict, i.Start.Name)
		}
	}
	if s.manifest, err = s.survey(ctx, s.request.Cargo); err != nil {
		return false, err
	}
	for n, p := range s.manifest.Parts {
		if s.manifest.Parts[n].Bytes, err = p.measure(ctx); err != nil {
			return false, cluster.Wrap(err, "measure %s", p.name)
		}
	}
	s.manifest.Images = map[string][]string{}
	for _, i := range s.request.Cargo.Instances {
		if s.manifest.Images[i.Start.Instance], err = s.identifyImage(ctx, i.Start); err != nil {
			return false, err
		}
		if i.Start.Image != nil { // the target's engine loads an uploaded image only at the start
			if err := s.checkDeclared(ctx, i.Start, s.manifest.Parts); err != nil {
				return false, err
			}
		}
	}
	var migrating []string
	for n, one := range s.manifest.VMs {
		if !one.Running || s.request.Options.Restart {
			continue
		}
		if s.manifest.VMs[n].Blueprint, err = s.migrator().Blueprint(ctx, one.ID); err != nil {
			return false, err
		}
		migrating = append(migrating, one.ID)
	}
	stops := func(i task.MovingInstance) bool { return i.Running && !slices.Contains(migrating, i.Start.Instance) }
	return len(migrating) > 0 && !slices.ContainsFunc(s.request.Cargo.Instances, stops), nil
}

// migrator returns the driver of a manifest's VMs, or nil.
func (m *Mover) migrator() driver.Migrator {
	migrator, _ := m.host.Driver(cluster.KindVM).(driver.Migrator)
	return migrator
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

// copy sends everything but the last changes.
func (s *source) copy(ctx context.Context) (task.Result, error) {
	if len(s.manifest.VMs) > 0 { // nothing else may touch a VM while its driver sends it
		if err := s.freeze(ctx); err != nil {
			return task.Result{}, err
		}
	}
	s.emigrate(ctx)
	if err := s.earlyPasses(ctx); err != nil {
		return task.Result{}, err
	}
	for _, e := range s.emigrations {
		select {
		case <-e.caughtUp:
		case <-ctx.Done():
			return task.Result{}, context.Cause(ctx)
		}
	}
	if len(s.notices) == 0 {
		s.step("waiting for the target to fetch images")
	}
	if err := s.expect(ctx, prepared); err != nil {
		return task.Result{}, err
	}
	return task.Result{}, s.checkPause()
}

// freeze takes the cargo from the launcher, and checks that the manifest still describes it.
func (s *source) freeze(ctx context.Context) error {
	if s.attempt.departure != nil {
		return nil
	}
	departure, err := s.host.Freeze(ctx, s.request.Cargo.Instances, localVolumes(s.request.Cargo), s.attempt.cancel)
	if err != nil {
		return err
	}
	s.attempt.departure = departure
	now, err := s.survey(ctx, s.request.Cargo)
	if err == nil && !now.same(s.manifest) {
		return cluster.WithCause(fmt.Errorf("%w: an instance was started or stopped during the move; try again", cluster.ErrConflict), cluster.CauseInterrupted)
	}
	return err
}

// directoryCopy is the copy of a part that is a directory.
type directoryCopy struct {
	part
	sender *precopy.Sender
	last   precopy.Result
	passed time.Time // when the last early pass ended
	rate   float64   // the best of its early passes, in bytes per second; zero if unknown
}

func (s *source) openCopies(ctx context.Context) error {
	s.progress.report = func(p cluster.CopyProgress) { s.current.Load().report(p) }
	for n, p := range s.manifest.Parts {
		s.progress.expect(p.VM, p.Bytes)
		if p.VM != "" {
			continue
		}
		conn, err := s.link.Stream(ctx, partStream(n))
		if err != nil {
			return err
		}
		s.copies = append(s.copies, &directoryCopy{part: p, sender: precopy.NewSender(conn, p.directory, precopy.Options{Report: s.progress.addFiles})})
	}
	return nil
}

func (s *source) step(step string) { s.progress.setStep(step) }

// minSample is the least work from which a pass's rate is derived.
const minSample = 16 << 20

// earlyPasses completes the copies of snapshots, which never change, and prepares the others.
func (s *source) earlyPasses(ctx context.Context) error {
	for _, c := range s.copies {
		if c.Snapshot != "" {
			s.step("copying snapshots")
			if err := c.pass(ctx, precopy.Frozen); err != nil {
				return err
			}
		}
	}
	s.copies = slices.DeleteFunc(s.copies, func(c *directoryCopy) bool { return c.Snapshot != "" })
	for passes := []precopy.Result(nil); len(s.copies) > 0; {
		again, after := precopy.Next(passes)
		if !again {
			break
		}
		if wait.Sleep(ctx, after) != nil {
			return context.Cause(ctx)
		}
		s.step("copying files")
		var all precopy.Result
		for _, c := range s.copies {
			if err := c.pass(ctx, precopy.Early); err != nil {
				return err
			}
			all = all.Add(c.last)
		}
		passes = append(passes, all)
	}
	return nil
}

func (c *directoryCopy) pass(ctx context.Context, mode precopy.Mode) (err error) {
	begun := time.Now()
	if c.last, err = c.sender.Pass(ctx, mode); err != nil {
		return fmt.Errorf("%s: %w", c.name, err)
	}
	c.passed = time.Now()
	if work := max(c.last.Copied, c.last.Deferred); work >= minSample { // a pass compares large files even if they keep changing
		c.rate = max(c.rate, float64(work)/c.passed.Sub(begun).Seconds())
	}
	return nil
}

// emigration is the sending of a VM.
type emigration struct {
	caughtUp chan struct{}
	done     chan struct{} // closed only after a success
}

// emigrate begins to send the VMs. They wait for the last pass until proceed is closed.
func (s *source) emigrate(ctx context.Context) {
	for n, one := range s.manifest.VMs {
		e := &emigration{caughtUp: make(chan struct{}), done: make(chan struct{})}
		how := driver.Emigration{
			Streams:  vmStreams(s.link, n),
			Live:     one.Blueprint != nil,
			Grace:    s.grace(one.ID),
			MaxPause: s.maxPause(),
			Pausing:  s.pause,
			Report:   func(p cluster.CopyProgress) { s.progress.setVM(one.ID, p) },
			CaughtUp: func(ctx context.Context) error {
				close(e.caughtUp)
				select {
				case <-s.proceed:
					return nil
				case <-ctx.Done():
					return context.Cause(ctx)
				}
			},
		}
		for _, p := range s.manifest.Parts {
			if p.VM == one.ID {
				how.Disks = append(how.Disks, driver.DiskCopy{Role: p.Role, Volume: p.Volume, From: p.disk})
			}
		}
		s.emigrations = append(s.emigrations, e)
		s.workers.Go(func() {
			if err := s.migrator().Emigrate(ctx, one.ID, how); err != nil {
				s.attempt.cancel(s.explain(ctx, err))
				return
			}
			close(e.done)
		})
	}
}

func (s *source) grace(id string) time.Duration {
	i := s.request.Cargo.Instances[slices.IndexFunc(s.request.Cargo.Instances, func(i task.MovingInstance) bool { return i.Start.Instance == id })]
	return cmp.Or(i.Grace, time.Duration(i.Start.Spec.StopGrace))
}
