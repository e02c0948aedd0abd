package launcher

import (
	"context"
	"errors"
	"io"
	"sync/atomic"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/driver"
	"github.com/ciaocloud/ciao/cluster/health"
	"github.com/ciaocloud/ciao/cluster/payload"
)

// check runs the health command during one run of an instance's program.
type check struct {
	generation uint64
	restarts   int
	stop       context.CancelFunc
	verdict    atomic.Pointer[cluster.Verdict]
}

// tendCheck starts the health command when the instance becomes active, and stops it when that run
// ends. The record keeps the status for the next launcher.
func (o *owner) tendCheck(ctx context.Context) {
	m, h := &o.machine, o.record.Spec.Health.WithDefaults()
	wanted := len(h.Command) > 0 && m.state() == cluster.Active
	if c := o.check; c != nil && (!wanted || c.generation != m.generation || c.restarts != m.restarts.count) {
		c.stop()
		o.check, o.record.Check = nil, ""
	}
	if !wanted {
		o.record.Check = ""
		return
	}
	if o.check == nil {
		c, seed := &check{generation: m.generation, restarts: m.restarts.count}, o.record.Check
		c.verdict.Store(&cluster.Verdict{Status: seed})
		ctx, c.stop = context.WithCancel(ctx)
		o.check = c
		command := health.Command(healthCommand{o.launcher.engines[o.record.Kind], o.id, h.Command}, h.Timeout)
		o.launcher.group.Go(func() {
			health.Watch(ctx, h, seed, command, func(v cluster.Verdict) {
				c.verdict.Store(&v)
				o.box.put(event{recheck: true})
			})
		})
	}
	o.record.Check = o.check.verdict.Load().Status
}

// verdict is the result of the health command in the present run; zero if there is none.
func (o *owner) verdict() payload.Verdict {
	if o.check == nil {
		return payload.Verdict{}
	}
	v := payload.VerdictOf(*o.check.verdict.Load())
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
