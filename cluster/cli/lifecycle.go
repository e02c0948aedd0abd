package cli

import (
	"context"
	"errors"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) start() *cli.Command {
	start := s.change("start", "Start stopped, exited or failed instances on their nodes", "active", client.Ready, startNamed)
	start.Usage = "Start instances, or a run of a job"
	start.Subcommands = append(start.Subcommands, s.startJob(),
		s.host.ControllerCommand("start", "Start this machine's controller, and wait until it answers"))
	return start
}

// startNamed starts an instance. If its data was lost, it starts empty only if the user named it
// explicitly, rather than selecting it by label.
func startNamed(c *client.Client, ctx context.Context, ref string) (api.Instance, error) {
	if ctx.Value(selectedByLabel{}) != nil {
		return c.StartInstanceWithData(ctx, ref)
	}
	return c.StartInstance(ctx, ref)
}

func (s *session) stop() *cli.Command {
	stop := s.change("stop", "Stop instances; they keep names, addresses and disks", "stopped", client.Inactive, (*client.Client).StopInstance)
	stop.Usage = "Stop instances, or the run of a job"
	stop.Subcommands = append(stop.Subcommands, s.stopJob(),
		s.host.ControllerCommand("stop", "Stop this machine's controller, for example to restore a backup"))
	return stop
}

// each is a command on any number of instances.
func (s *session) each(verb, usage string, flags []cli.Flag, do action) *cli.Command {
	example := "  ciao " + verb + " instance web-1 web-2"
	return &cli.Command{
		Name: verb, Usage: usage, UsageText: example,
		Subcommands: []*cli.Command{s.output.For(&cli.Command{
			Name: "instance", Aliases: []string{"instances"}, ArgsUsage: "INSTANCE…", Usage: usage, UsageText: example, Flags: flags,
			BashComplete: s.completeAll(instances), Action: s.user(do),
		})},
	}
}

// change is a command that wants another state of instances.
func (s *session) change(verb, usage, goal string, reached client.Reached, do changeOne) *cli.Command {
	var wait waitFlags
	return s.byLabel(verb, usage, wait.flags(), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
		changed, problem := eachInstance(ctx, c, args, do)
		changed, err := wait.until(ctx, c, streams, goal, changed, reached)
		if err != nil {
			return also(problem, err)
		}
		return s.changed(streams, changed, problem)
	})
}

func (s *session) restart() *cli.Command {
	wait := waitFlags{wait: true}
	flags := append(terminal.IgnoredFlags("wait"), wait.limit(2*time.Minute, "longest `TIME` to wait for each of the two steps"))
	restart := s.byLabel("restart", "Stop instances, wait, and start them again", flags, func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
		stopping, problem := eachInstance(ctx, c, args, (*client.Client).StopInstance)
		stopped, err := wait.until(ctx, c, streams, "stopped", stopping, client.Inactive)
		if err != nil {
			return also(problem, err)
		}
		starting, err := eachInstance(ctx, c, lists.Map(stopped, func(i api.Instance) string { return i.ID }), (*client.Client).StartInstanceWithData)
		problem = also(problem, err)
		started, err := wait.until(ctx, c, streams, "active", starting, client.Ready)
		if err != nil {
			return also(problem, err)
		}
		return s.changed(streams, started, problem)
	})
	restart.Usage, restart.Subcommands = "Restart instances or services", append(restart.Subcommands, s.restartService())
	return restart
}

type changeOne = fetch[api.Instance]

// eachInstance changes every named instance that it can, and returns these beside the errors of the
// others.
func eachInstance(ctx context.Context, c *client.Client, names []string, do changeOne) ([]api.Instance, error) {
	var changed []api.Instance
	var problem error
	for _, name := range unique(names) {
		instance, err := do(c, ctx, name)
		if err == nil {
			changed = append(changed, instance)
			continue
		}
		problem = also(problem, instances.hint(ctx, c, name, err))
		if !errors.Is(err, cluster.ErrNotFound) && !errors.Is(err, cluster.ErrConflict) {
			break // the others would fail in the same way
		}
	}
	return changed, problem
}

func also(first, second error) error { return terminal.Also(first, second) }

// changed writes the instances that were changed, if any, and returns the problem of the others.
func (s *session) changed(streams terminal.Streams, changed []api.Instance, problem error) error {
	if len(changed) == 0 && problem != nil {
		return problem
	}
	if err := terminal.List(streams.Out, s.output, changed, columnsOf(nouns.Instances)); err != nil {
		return err
	}
	return problem
}
