package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/logview"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/logmerge"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/wait"
)

func (s *session) logs() *cli.Command {
	var logs logview.Request
	var all, requests bool
	return &cli.Command{
		Name: "logs", ArgsUsage: "[INSTANCE…]", Usage: "Print the logs of instances, services, jobs or projects",
		UsageText: `  ciao logs web-1 --tail 20
  ciao logs web --since 10m --timestamps --follow
  ciao logs project/shop --follow
  ciao logs --all --follow -o json --cursor-file logs.cursor`,
		Description: `With several instances, each line begins with a name. A service stands for its instances, and a
job for those of its last run; their lines are merged in order of time. With --follow, instances
that start later or restart are included. Write service/NAME or job/NAME if a name is ambiguous.
--previous is implied by project/NAME, --all and --cursor-file.`,
		BashComplete: s.completeAll(targets{jobs: true}),
		Flags: append(logview.Flags(&logs),
			&cli.BoolFlag{Name: "all", Destination: &all, Usage: "print the logs of the whole tenant"},
			&cli.BoolFlag{Name: "requests", Destination: &requests, Usage: "print the newest HTTP requests of a service's routes instead"}),
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			names := s.logNames(ctx, c, unique(args), all, logs.Previous)
			logs.Previous = logs.Previous || all || slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "project/") })
			switch {
			case !all && len(names) == 0:
				return terminal.Usage("INSTANCE is missing; name an instance, a service, a job or project/NAME, or give --all")
			case all && len(names) > 0:
				return terminal.Usage("--all selects the whole tenant; leave out either it or the names")
			case requests && (logs.Previous || logs.JSON):
				return terminal.Usage("--requests takes one service, and only --follow, --tail and --since; leave the other flags out")
			case requests:
				return logview.End(logs.Logs, printRequests(ctx, c, names, logs.Logs, streams))
			case logs.Previous:
				return logview.End(logs.Logs, logview.PrintListed(ctx, c, names, logs, streams, checkLogName))
			}
			return logview.End(logs.Logs, printLogs(ctx, c, names, logs.Options, streams))
		}),
	}
}

// logNames resolves the arguments of `ciao logs`. Without arguments, in the directory of a Compose
// project, it returns all the project's services.
func (s *session) logNames(ctx context.Context, c *client.Client, args []string, all, previous bool) []string {
	if len(args) == 0 && !all {
		if p := s.localProject(ctx, c); p != nil {
			return lists.Map(p.Services, func(s api.Service) string { return "service/" + s.Name })
		}
	}
	return lists.Map(args, func(name string) string {
		resolved := targets{jobs: true}.resolve(ctx, s, c, name)
		if previous && resolved != name {
			if kept, _, _ := logview.Named(name)(ctx, c); len(kept) > 0 { // of a deleted instance with this name
				return name
			}
		}
		return resolved
	})
}

func printLogs(ctx context.Context, c *client.Client, names []string, logs logmerge.Options, streams terminal.Streams) error {
	var sources []target
	var plain []api.Instance
	var problem error
	for _, name := range names {
		source, err := targets{jobs: true}.find(ctx, c, name)
		if errors.Is(err, cluster.ErrNotFound) {
			if kept, _, _ := logview.Named(name)(ctx, c); len(kept) > 0 {
				err = fmt.Errorf("%w: %s has been deleted; add --previous to read the end of its log", cluster.ErrNotFound, name)
			}
		}
		if problem, sources = also(problem, err), append(sources, source); source.instance != nil {
			plain = append(plain, *source.instance)
		}
	}
	switch {
	case problem != nil:
		return problem
	case len(plain) < len(sources) || logs.JSON:
		merged := make([]logmerge.Source, len(sources))
		for n, source := range sources {
			if merged[n], problem = source.logSource(); problem != nil {
				return problem
			}
		}
		return logview.Merge(ctx, c, merged, logs, streams)
	case logs.Follow:
		defer warnOfMissing(ctx, c, plain, streams.Err)()
	}
	if len(plain) == 1 {
		return c.Logs(ctx, plain[0].ID, logs.Logs, streams.Out)
	}
	return logsOfSeveral(ctx, c, plain, logs.Logs, streams.Out)
}

// warnOfMissing warns when an instance's node is lost, because its stream then looks like a quiet
// log. It polls, so that it uses none of the tenant's watches.
func warnOfMissing(ctx context.Context, c *client.Client, followed []api.Instance, out io.Writer) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var polling sync.WaitGroup
	polling.Go(func() {
		for last := slices.Clone(followed); wait.Sleep(ctx, 10*time.Second) == nil; {
			for n, before := range last {
				now, err := c.Instance(ctx, before.ID)
				if err != nil {
					continue
				}
				if last[n] = now; now.State == cluster.Missing && before.State != cluster.Missing {
					display.Tell(out, "warning: waiting for the log of %s: %s", now.Name, terminal.Printable(now.Reason))
				}
			}
		}
	})
	return func() { cancel(); polling.Wait() }
}

// logsOfSeveral prints one log after the other, or follows all at the same time.
func logsOfSeveral(ctx context.Context, c *client.Client, several []api.Instance, logs client.Logs, out io.Writer) error {
	writers := terminal.Labelled(out, lists.Map(several, nouns.Instances.Name))
	reading, ctx := errgroup.WithContext(ctx)
	if !logs.Follow {
		reading.SetLimit(1)
	}
	for i, instance := range several {
		reading.Go(func() error {
			err := c.Logs(ctx, instance.ID, logs, writers[i])
			if errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrTimeout) {
				err = fmt.Errorf("the log of %s is missing: %w", instance.Name, err)
			}
			return also(err, writers[i].Close())
		})
	}
	return reading.Wait()
}

// checkLogName refuses a name that does not exist.
func checkLogName(ctx context.Context, c *client.Client, ref string) error {
	if name, ok := strings.CutPrefix(ref, "project/"); ok {
		_, err := nouns.Projects.Get(c, ctx, name)
		return err
	}
	found, err := targets{jobs: true}.find(ctx, c, ref)
	if err == nil && found.instance == nil && cluster.ValidID(path.Base(ref)) {
		return terminal.Usage("previous instances are found by the name of their service or job; give that instead of the id %s", ref)
	}
	return err
}
