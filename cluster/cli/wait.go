package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// goals are what `ciao wait` can wait for.
var goals = map[string]client.Reached{"active": client.Active, "ready": client.Ready, "stopped": client.Inactive, "succeeded": client.Succeeded, "deleted": client.Deleted}

func goalNames() []string { return slices.Sorted(maps.Keys(goals)) }

func (s *session) waitFor() *cli.Command {
	wait, goal := waitFlags{wait: true}, ""
	flags := []cli.Flag{
		&cli.StringFlag{Name: "for", Value: "active", Destination: &goal, Usage: "`STATE`: " + strings.Join(goalNames(), ", ")},
		wait.limit(5*time.Minute, "longest `TIME` to wait"),
	}
	command := s.each("wait", "Wait until instances are ready, stopped, deleted or finished", flags, func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
		reached, known := goals[goal]
		if !known {
			return terminal.Usage("--for %q: it is %s", goal, strings.Join(goalNames(), ", "))
		}
		waited, problem := eachInstance(ctx, c, args, (*client.Client).Instance)
		if goal == "deleted" && errors.Is(problem, cluster.ErrNotFound) {
			problem = nil // what is not there need not be waited for
		}
		waited, err := wait.until(ctx, c, streams, goal, waited, reached)
		if err != nil {
			return also(problem, err)
		}
		if goal == "deleted" {
			return problem
		}
		return s.changed(streams, waited, problem)
	})
	command.Usage, command.Subcommands = "Wait for instances, or for the updates of services", append(command.Subcommands, s.waitForService())
	return command
}

func (s *session) waitForService() *cli.Command {
	wait := serviceWait{wait: true}
	command := services.withNames(s, "wait", "Wait until the updates of services are complete", s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
		waited, err := found(ctx, c, services, args, nouns.Services.Get)
		if err != nil {
			return err
		}
		return s.changedServices(ctx, c, streams, wait, waited, rolledOut)
	}))
	command.Flags = []cli.Flag{wait.limit()}
	return s.output.For(command)
}

// waitFlags are the flags of commands that can wait for what they asked for.
type waitFlags struct {
	wait    bool
	timeout time.Duration
}

func (w *waitFlags) flags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "wait", Destination: &w.wait, Usage: "wait until it is done; fail if it fails"},
		w.limit(5*time.Minute, "longest `TIME` to wait"),
	}
}

func (w *waitFlags) limit(standard time.Duration, usage string) cli.Flag {
	return &cli.DurationFlag{Name: "timeout", Value: standard, Destination: &w.timeout, Usage: usage}
}

// word is the word for what was done: only a wait has seen it done.
func (w *waitFlags) word(done, doing string) string {
	if w.wait {
		return done
	}
	return doing
}

// until waits if it was asked for, and returns the instances as they are then.
func (w *waitFlags) until(ctx context.Context, c *client.Client, streams terminal.Streams, goal string, instances []api.Instance, reached client.Reached) ([]api.Instance, error) {
	if !w.wait || len(instances) == 0 {
		return instances, nil
	}
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	line := newCount(streams.Err, goal, instances)
	defer line.End()
	return c.Wait(ctx, instances, reached, line.see)
}

// settled waits, if it was asked for, until what was changed is as it was wanted.
func settled[T any](ctx context.Context, w waitFlags, changed T, err error, await func(context.Context) (T, error)) (T, error) {
	if err != nil || !w.wait {
		return changed, err
	}
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	return await(ctx)
}

// unready stands for the state of an active instance that does not pass its health check.
const unready cluster.State = "not ready"

// count counts instances by state while they are waited for.
type count struct {
	*display.Progress
	goal   string
	states map[string]cluster.State
}

func newCount(out io.Writer, goal string, instances []api.Instance) *count {
	c := &count{Progress: display.NewProgress(out), goal: goal, states: make(map[string]cluster.State, len(instances))}
	for _, instance := range instances {
		c.states[instance.ID] = instance.State
	}
	c.show()
	return c
}

func (c *count) see(instance api.Instance) {
	if instance.State == cluster.Starting && (instance.Cause == cluster.CauseGrant || instance.Cause == cluster.CauseDisk) {
		c.Announce(instance.Name, instance.Reason)
	}
	c.states[instance.ID] = instance.State
	if instance.Unready != "" {
		c.states[instance.ID] = unready
	}
	c.show()
}

func (c *count) show() {
	if !c.Due() {
		return
	}
	numbers := make(map[cluster.State]int)
	for _, state := range c.states {
		numbers[state]++
	}
	line := fmt.Sprintf("waiting for %s to be %s:", display.Plural(len(c.states), "instance"), c.goal)
	for _, state := range append(cluster.States(), unready) {
		if numbers[state] > 0 {
			line += fmt.Sprintf(" %d %s", numbers[state], state)
		}
	}
	c.Draw("%s", line)
}
