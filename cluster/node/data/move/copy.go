package move

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/precopy"
	"github.com/ciaocloud/ciao/internal/wait"
)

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
	if err := s.awaitVMs(ctx, func(e *emigration) <-chan struct{} { return e.caughtUp }); err != nil {
		return task.Result{}, err
	}
	if len(s.notices) == 0 {
		s.progress.setStep("waiting for the target to fetch images")
	}
	if err := s.expect(ctx, fetched); err != nil {
		return task.Result{}, err
	}
	return task.Result{}, s.checkPause()
}

// freeze takes the instances and volumes out of the launcher's control, and checks that the
// manifest still describes them.
func (s *source) freeze(ctx context.Context) error {
	if s.attempt.departure != nil {
		return nil
	}
	volumes := localVolumes(s.request.MoveSet)
	if s.attempt.converts() {
		volumes = s.attempt.Volumes
	}
	departure, err := s.host.Freeze(ctx, s.request.MoveSet.Instances, volumes, s.attempt.cancel)
	if err != nil {
		return err
	}
	if s.attempt.departure = departure; s.attempt.converts() {
		return nil
	}
	now, err := s.survey(ctx, s.request.MoveSet)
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
	rate   float64   // the highest of its early passes, in bytes per second; zero if unknown
}

func (s *source) openCopies(ctx context.Context) error {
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

// minSample is the least work from which a pass's rate is derived.
const minSample = 16 << 20

// earlyPasses completes the copies of snapshots, which never change, and prepares the others.
func (s *source) earlyPasses(ctx context.Context) error {
	for _, c := range s.copies {
		if c.Snapshot != "" {
			s.progress.setStep("copying snapshots")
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
		s.progress.setStep("copying files")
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
