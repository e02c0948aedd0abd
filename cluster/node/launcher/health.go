package launcher

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/health"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/wait"
)

// check runs the health command during one run of an instance's program.
type check struct {
	generation uint64
	restarts   int
	stop       context.CancelFunc
	verdict    atomic.Pointer[cluster.Verdict]
	recorded   cluster.Verdict // the owner's copy; a report is never ahead of the record
}

// tendCheck starts the health command when the instance becomes active, and stops it when that run
// ends. The record keeps the status for the next launcher.
func (o *owner) tendCheck(ctx context.Context) {
	m := &o.machine
	wanted := o.record.Spec.Health.RunsCommand() && m.state() == cluster.Active
	if c := o.check; c != nil && (!wanted || c.generation != m.generation || c.restarts != m.restarts.count) {
		c.stop()
		o.check, o.record.Check = nil, ""
	}
	if !wanted {
		o.record.Check = ""
		return
	}
	if o.check == nil {
		o.check = o.startCheck(ctx)
	}
	o.check.recorded = *o.check.verdict.Load()
	o.record.Check = o.check.recorded.Status
}

func (o *owner) startCheck(ctx context.Context) *check {
	c, seed := &check{generation: o.machine.generation, restarts: o.machine.restarts.count}, o.record.Check
	c.verdict.Store(&cluster.Verdict{Status: seed})
	ctx, c.stop = context.WithCancel(ctx)
	report := func(v cluster.Verdict) {
		c.verdict.Store(&v)
		o.box.put(event{recheck: true})
	}
	h, engine, image := *o.record.Spec.Health, o.launcher.engines[o.record.Kind], o.imageCheck.Swap(nil)
	if h.FromImage && image != nil && len(image.Command) == 0 {
		c.verdict.Store(&cluster.Verdict{Status: cluster.HealthPassing}) // in the report that it is active
		return c
	}
	o.launcher.group.Go(func() {
		if h.FromImage {
			for image == nil { // an earlier launcher started it, or the engine did not answer
				if image = imageCheck(ctx, engine.driver, o.id); image == nil && wait.Sleep(ctx, time.Second) != nil {
					return
				}
			}
			h = h.Inherit(*image)
		}
		if h = h.WithDefaults(); len(h.Command) == 0 {
			report(cluster.Verdict{Status: cluster.HealthPassing})
			return
		}
		health.Watch(ctx, h, seed, o.outsidePauses(health.Command(healthCommand{engine, o.id, h.Command}, h.Timeout)), report)
	})
	return c
}

// imageCheck asks a driver for the check of an instance's image; nil if it does not answer.
func imageCheck(ctx context.Context, d driver.Driver, id string) *cluster.Health {
	checker, able := d.(driver.ImageChecker)
	if !able {
		return &cluster.Health{}
	}
	h, err := checker.ImageCheck(ctx, id)
	if err != nil {
		return nil
	}
	return &h
}

// verdict is the result of the health command in the present run; zero if there is none.
func (o *owner) verdict() payload.Verdict {
	if o.check == nil {
		return payload.Verdict{}
	}
	v := payload.VerdictOf(o.check.recorded)
	v.Output = bounded(v.Output)
	return v
}

// healthCommand implements health.Runner.
type healthCommand struct {
	engine   *engine
	instance string
	command  []string
}

func (c healthCommand) Run(ctx context.Context, output io.Writer) (int, error) {
	executor, able := c.engine.driver.(driver.Executor)
	switch {
	case !able:
		return 0, errors.New("its driver cannot execute commands")
	case c.engine.isDown():
		return 0, errors.New("its engine does not answer")
	}
	return executor.Exec(ctx, c.instance, driver.Execution{Command: c.command, Stdout: output, Stderr: output, Kill: true})
}

func (c healthCommand) Alive(ctx context.Context) error {
	status, err := c.engine.look(ctx, c.instance)
	if err != nil {
		c.engine.recheck()
		return err
	}
	if status.Condition != driver.Running {
		return errors.New("its program has ended")
	}
	return nil
}
