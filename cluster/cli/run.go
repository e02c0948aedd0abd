package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/remote"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// run runs a command in the cluster. With a subcommand it runs a daemon on this machine instead.
func (s *session) run(version string) *cli.Command {
	var request api.CreateRun
	var environment remote.Environment
	var timeout time.Duration
	own := slices.Concat([]cli.Flag{
		&cli.StringFlag{Name: "image", Destination: &request.Image, Usage: "run a container of this `IMAGE`"},
		&cli.StringFlag{Name: "workload", Destination: &request.Workload, Usage: "run this `WORKLOAD`, without its ports and health check"},
	}, environment.Flags(), []cli.Flag{
		terminal.Repeated(&cli.StringFlag{Name: "secret", Usage: "provide `SECRET` in /run/secrets; may be repeated"}, &request.Secrets),
		&cli.Int64Flag{Name: "memory-mib", Destination: &request.MemoryMiB, Usage: "memory in `MIB`; the workload's by default, or 128"},
		&cli.StringFlag{Name: "project", Destination: &request.Project, Usage: "run in the subnet of this `PROJECT`'s services"},
		&cli.DurationFlag{Name: "timeout", Destination: &timeout, Usage: "stop the command after this `TIME`"},
		&cli.BoolFlag{Name: "stdin", Aliases: []string{"i"}, Destination: &request.OneOff.Input, Usage: "with --image: forward standard input"},
		&cli.BoolFlag{Name: "tty", Aliases: []string{"t"}, Destination: &request.OneOff.TTY, Usage: "with --image: allocate a terminal"},
	})
	daemons, daemonFlags := s.host.DaemonCommands(version)
	for _, daemon := range daemons {
		daemon.Before = func(run *cli.Context) error {
			if at := slices.IndexFunc(own, func(f cli.Flag) bool { return run.IsSet(f.Names()[0]) }); at >= 0 {
				return terminal.Usage("`ciao run %s` runs a daemon, which has no --%s; to run a command of that name, put -- before it", daemon.Name, own[at].Names()[0])
			}
			return nil
		}
		daemon.Before = s.suggestService(daemon.Name, daemon.Before)
		daemon.Action = s.suggestService(daemon.Name, daemon.Action)
	}
	execute := s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (err error) {
		request.Command, request.Timeout = args[1:], cluster.Duration(timeout) // after the --
		if request.Environment, err = environment.Read(ctx); err != nil {
			return err
		}
		if !request.OneOff.Input && !request.OneOff.TTY {
			return runOnce(ctx, c, request, streams)
		}
		request.Recipe = &api.CreateWorkload{Name: "run", Kind: cluster.KindContainer, Image: request.Image, StopGrace: "3s"}
		request.Image, request.OneOff.Attach = "", true
		return remote.RunAttached(ctx, c, request, streams, streams.Err)
	})
	return &cli.Command{
		Name: "run", ArgsUsage: "-- [COMMAND…]", Usage: "Run a command once in the cluster, or a daemon on this machine",
		UsageText: `  ciao run --image debian:12 -- sh -c 'echo hello; exit 3'
  ciao run --workload web --env DEBUG=1 -- ./manage.py migrate`,
		Flags:       slices.Concat(own, daemonFlags),
		Subcommands: daemons,
		Action: func(run *cli.Context) error {
			if (request.Image == "") == (request.Workload == "") {
				return terminal.Usage("give either --image or --workload: ciao run --image IMAGE -- COMMAND")
			}
			if request.Workload != "" && (request.OneOff.Input || request.OneOff.TTY) {
				return terminal.Usage("-i and -t need --image; for a workload, create an instance and use `ciao exec -it INSTANCE sh`")
			}
			return execute(run)
		},
	}
}

// suggestService wraps a step of a daemon's command. If the step fails, and the Compose file of the
// working directory has a service with the daemon's name, the error says how to run that service.
func (s *session) suggestService(daemon string, step func(*cli.Context) error) func(*cli.Context) error {
	return func(run *cli.Context) error {
		err := step(run)
		if err != nil && run.Context.Err() == nil && s.hasLocally(run, "declared", daemon) {
			return fmt.Errorf("for this project's service, use `ciao compose run %s`; `ciao run %[1]s` starts a daemon of ciao, which failed: %w", daemon, err)
		}
		return err
	}
}

// runOnce writes the command's output, and returns its exit code as an error.
func runOnce(ctx context.Context, c *client.Client, request api.CreateRun, streams terminal.Streams) error {
	if !warnOfInput(streams) {
		defer warnOfInput(streams) // the writer of a pipe may be slow
	}
	run, err := remote.Run(ctx, c, request, streams)
	if err != nil {
		if ctx.Err() != nil {
			return terminal.Silent(ctx.Err())
		}
		return workloads.hint(ctx, c, request.Workload, err)
	}
	noteKeptVolumes(ctx, c, request.Workload, streams.Err)
	return remote.CommandError(run)
}

// noteKeptVolumes says so if a workload has created volumes that outlive its instance.
func noteKeptVolumes(ctx context.Context, c *client.Client, ref string, out io.Writer) {
	if ref == "" {
		return
	}
	w, _ := c.Workload(ctx, ref) // it is only a note
	if slices.ContainsFunc(w.Volumes, func(v api.VolumeSpec) bool { return v.Volume == "" && !v.Ephemeral }) {
		fmt.Fprintf(out, "ciao: the volumes that %s created for this command are kept; `ciao list volumes` shows them\n", w.Name)
	}
}
