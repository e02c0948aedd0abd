package create

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

const toolsPhase = "tools"

// enter verifies that the instance is usable: SSH works, cloud-init succeeded and will not reboot
// the guest, all commands have run, and the shares are mounted.
func (c *creation) enter(ctx context.Context, run state.Run) error {
	c.check()
	return c.awaitSettled(ctx, run)
}

// awaitSettled repeats the checks after each reboot.
func (c *creation) awaitSettled(ctx context.Context, run state.Run) error {
	for boots := 1; ; boots++ {
		err := c.settle(ctx, run)
		if !errors.Is(err, guestos.ErrCut) || boots == maxBoots {
			return err
		}
		c.phases.begin("restart")
	}
}

// check begins the phase of the checks. The guest may report a phase of its own again after it.
func (c *creation) check() {
	c.guest.phase = ""
	c.phases.begin(checksPhase)
}

// settle runs the checks once.
func (c *creation) settle(ctx context.Context, run state.Run) error {
	running, stop := c.whileRunning(ctx, run.ID)
	defer stop()
	g, result, err := c.cloudInitEnded(running, run)
	if g != nil {
		defer g.Close()
	}
	if err == nil {
		err = c.finish(running, g, result)
	}
	if errors.Is(err, guestos.ErrCut) && wait.Sleep(running, 10*pollEvery) != nil { // time to notice a shutdown
		return context.Cause(running)
	}
	return err
}

// cloudInitEnded logs in, waits until cloud-init has finished this boot, and returns its result.
func (c *creation) cloudInitEnded(ctx context.Context, run state.Run) (*guestos.Guest, []byte, error) {
	limit := run.StopLimit() + run.LoginLimit() // from the end of one boot to that of the next
	if c.resumed {
		limit += state.SetUpLimit // it may still be running the commands
	}
	limit = instance.Limit(ctx, limit)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, ccloudvm.TimeoutError(
		"the guest did not accept a login, or cloud-init did not finish, within %v; allow more with --timeout", limit))
	defer cancel()
	if c.resumed { // a wrong proxy may be why the set-up failed
		if err := c.followHost(ctx); err != nil {
			return nil, nil, err
		}
	}
	g, err := c.draft.Dial(ctx, limit)
	if err != nil {
		return nil, nil, err
	}
	settle, err := guestos.Script("settle.sh")
	if err != nil {
		return g, nil, err
	}
	var result guest.Output
	settle.Stdout = &result
	err = c.guest.during(func() error { return g.Run(ctx, settle) })
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w: %w", guestos.ErrCut, err)
	}
	return g, []byte(result.String()), err
}

// finish completes the set-up of a guest whose cloud-init has finished.
func (c *creation) finish(ctx context.Context, g *guestos.Guest, result []byte) error {
	limited, cancel := withSetUpLimit(ctx)
	defer cancel()
	if err := c.modules(limited, g, result); err != nil {
		return err
	}
	if err := c.rest(ctx, g); err != nil {
		return err
	}
	ctx, cancel = withSetUpLimit(ctx)
	defer cancel()
	if tools := c.record.Spec.Tools; tools != nil {
		c.phases.begin(toolsPhase)
		c.phases.say(instance.PhaseNote, "installing %s", strings.Join(append([]string{"mise"}, tools.List()...), ", "))
		if err := guestos.InstallTools(ctx, g, tools); err != nil {
			c.guest.shown = true // the error has the output, and the console has none of it
			return err
		}
	}
	if a := c.record.Agent(); a != nil && a.Package != "" {
		c.phases.say(instance.PhaseNote, "installing %s", a.Package)
		if err := guestos.InstallAgent(ctx, g, a.Name, a.Package); err != nil {
			c.guest.shown = true
			return err
		}
	}
	if c.guest.begun {
		if err := c.conclude(ctx, g); err != nil {
			return err
		}
	}
	if err := c.draft.Share(ctx, g, c.phases.pass); err != nil {
		return err
	}
	// This must come last: the disk may now become a layer, which other machines boot from.
	return g.Run(ctx, guest.Command{Argv: []string{"sync"}})
}

// whileRunning returns a context that is cancelled when a run of the guest ends, with the reason as
// its cause.
func (c *creation) whileRunning(ctx context.Context, id string) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for wait.Sleep(ctx, pollEvery) == nil {
			run, err := c.draft.Run()
			switch {
			case err != nil || run.ID != id || run.Ended.IsZero():
			case run.ShutDown():
				cancel(errOff)
			default:
				cancel(ccloudvm.GuestError(nil, "the guest stopped after its set-up: %s", run.How))
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}
