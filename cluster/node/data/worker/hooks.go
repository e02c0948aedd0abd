package worker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/health"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/clip"
)

// Timeouts of hooks, before time_scale is applied.
const (
	beforeLimit = 6 * time.Hour // it may write a dump
	afterLimit  = 5 * time.Minute
	// applies to `after` once the task is cancelled, because a stop or the launcher's shutdown may
	// be waiting
	hurriedLimit = 20 * time.Second
)

// betweenHooks calls do between the hooks of the running held instances. Once an instance's
// `before` is due, its `after` runs even if a later step fails. prepared is true if any `before`
// ran.
func (c *fileCapture) betweenHooks(ctx context.Context, do func(prepared bool) error) error {
	var due []driver.Held
	defer func() {
		for _, h := range slices.Backward(due) {
			if err := c.after(ctx, h); err != nil {
				c.Logger.Warn("snapshot.after failed", "instance", h.ID)
				c.warn("%v", err)
			}
		}
	}()
	prepared := false
	for _, h := range c.held {
		options := c.what.Options[h.ID]
		if !h.Running {
			if len(options.Before) > 0 {
				c.warn("instance %s was not running, so its snapshot.before did not run", h.Name)
			}
			continue
		}
		if len(options.After) > 0 {
			if err := h.Guard.Defer(options.After); err != nil {
				return err
			}
			due = append(due, h)
		}
		if len(options.Before) > 0 {
			prepared = true
			if err := c.hook(ctx, h, "snapshot.before", options.Before, beforeLimit); err != nil {
				return err
			}
		}
	}
	return do(prepared)
}

func (c *fileCapture) after(task context.Context, h driver.Held) error {
	ctx, cancel := context.WithCancel(context.WithoutCancel(task))
	defer cancel()
	defer context.AfterFunc(task, func() { time.AfterFunc(time.Duration(c.TimeScale*float64(hurriedLimit)), cancel) })()
	return c.hook(ctx, h, "snapshot.after", c.what.Options[h.ID].After, afterLimit)
}

// hook runs a command in an instance. Its error quotes the end of the output.
func (c *fileCapture) hook(ctx context.Context, h driver.Held, key string, command []string, limit time.Duration) error {
	executor, able := h.Driver.(driver.Executor)
	if !able {
		return fmt.Errorf("%w: instance %s cannot execute %s", cluster.ErrInvalid, h.Name, key)
	}
	c.step("running " + key + " in " + h.Name)
	limit = time.Duration(c.TimeScale * float64(limit))
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("%w: it did not finish within %s", cluster.ErrTimeout, limit))
	defer cancel()
	output := clip.Tail{Limit: health.MaxOutput}
	code, err := executor.Exec(ctx, h.ID, driver.Execution{Command: command, Stdout: &output, Stderr: &output, Kill: true})
	switch {
	case err == nil && code == 0:
		return nil
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	case err == nil:
		return fmt.Errorf("%w: %s of instance %s exited with code %d; try it with `ciao exec`: it printed %q", cluster.ErrConflict, key, h.Name, code, health.OneLine(output.String()))
	}
	return fmt.Errorf("%s of instance %s: %w", key, h.Name, err)
}
