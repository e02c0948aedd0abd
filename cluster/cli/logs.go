package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/logmerge"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/wait"
)

func (s *session) logs() *cli.Command {
	var logs logRequest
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
		Flags: append(logFlags(&logs),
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
				return endOfLogs(logs.Logs, printRequests(ctx, c, names, logs.Logs, streams))
			case logs.Previous:
				return endOfLogs(logs.Logs, printListedLogs(ctx, c, names, logs, streams))
			}
			return endOfLogs(logs.Logs, printLogs(ctx, c, names, logs.Options, streams))
		}),
	}
}

// logNames resolves the arguments of `ciao logs`. Without arguments, in the directory of a Compose
// project, it returns all the project's services.
func (s *session) logNames(ctx context.Context, c *client.Client, args []string, all, previous bool) []string {
	if len(args) == 0 && !all {
		if p := s.localProject(ctx, c); p != nil {
			return namesOf(p.Services, func(s api.Service) string { return "service/" + s.Name })
		}
	}
	return namesOf(args, func(name string) string {
		resolved := targets{jobs: true}.resolve(ctx, s, c, name)
		if previous && resolved != name {
			if kept, _, _ := namedLogs(name)(ctx, c); len(kept) > 0 { // of a deleted instance with this name
				return name
			}
		}
		return resolved
	})
}

// logRequest has the flags that `ciao logs` and `ciao compose logs` share.
type logRequest struct {
	logmerge.Options
	cursorFile string
}

func logFlags(logs *logRequest) []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Destination: &logs.Follow, Usage: "keep printing new output until they exit, or until Ctrl-C"},
		&cli.IntFlag{Name: "tail", Aliases: []string{"n"}, Value: -1, Destination: &logs.Tail, Usage: "only the last `LINES` of each instance, or all"},
		&cli.StringFlag{Name: "since", Usage: "only lines since this `TIME`: 10m, 2d, 2026-01-31T08:00:00Z", Action: func(_ *cli.Context, text string) (err error) {
			logs.Since, err = parseSince(text, time.Now())
			return err
		}},
		&cli.BoolFlag{Name: "timestamps", Aliases: []string{"t"}, Destination: &logs.Timestamps, Usage: "begin each line with its time in UTC"},
		&cli.BoolFlag{Name: "previous", Destination: &logs.Previous, Usage: "include instances that were replaced or deleted in the last day"},
		&cli.StringFlag{Name: "output", Aliases: []string{"o"}, Value: "text", Usage: "`FORMAT` of each line: text or json", Action: func(_ *cli.Context, format string) error {
			if logs.JSON = format == "json"; !logs.JSON && format != "text" {
				return terminal.Usage("--output %q is not a format of logs; use text or json", format)
			}
			return nil
		}},
		&cli.StringFlag{Name: "cursor-file", TakesFile: true, Usage: "continue where this `FILE` says, and keep it up to date", Action: func(_ *cli.Context, name string) error {
			if logs.cursorFile, logs.Previous = name, true; name == "" {
				return terminal.Usage("--cursor-file is empty; name a file")
			}
			return nil
		}},
	}
}

// endOfLogs silences the Ctrl-C that ends --follow.
func endOfLogs(logs client.Logs, err error) error {
	if logs.Follow && errors.Is(err, context.Canceled) {
		return terminal.Silent(err)
	}
	return err
}

// parseSince reads a duration before now, or a time. A time without a zone is in now's.
func parseSince(text string, now time.Time) (time.Time, error) {
	if ago, err := time.ParseDuration(text); err == nil && ago >= 0 {
		return now.Add(-ago), nil
	}
	if number, found := strings.CutSuffix(text, "d"); found {
		if days, err := strconv.ParseUint(number, 10, 16); err == nil {
			return now.Add(-time.Duration(days) * 24 * time.Hour), nil
		}
	}
	// Shorter numbers are more likely durations without a unit than Unix times.
	if seconds, err := strconv.ParseUint(text, 10, 33); err == nil && len(text) == 10 {
		return time.Unix(int64(seconds), 0), nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
		if at, err := time.ParseInLocation(layout, strings.Replace(text, " ", "T", 1), now.Location()); err == nil {
			return at, nil
		}
	}
	return time.Time{}, terminal.Usage("--since %q is neither a duration, such as 10m, nor a time, such as 2026-01-31T08:00:00Z", text)
}

func printLogs(ctx context.Context, c *client.Client, names []string, logs logmerge.Options, streams terminal.Streams) error {
	var sources []target
	var plain []api.Instance
	var problem error
	for _, name := range names {
		source, err := targets{jobs: true}.find(ctx, c, name)
		if errors.Is(err, cluster.ErrNotFound) {
			if kept, _, _ := namedLogs(name)(ctx, c); len(kept) > 0 {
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
		return mergeLogs(ctx, c, merged, logs, streams)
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
					tell(out, "warning: waiting for the log of %s: %s", now.Name, terminal.Printable(now.Reason))
				}
			}
		}
	})
	return func() { cancel(); polling.Wait() }
}

// logsOfSeveral prints one log after the other, or follows all at the same time.
func logsOfSeveral(ctx context.Context, c *client.Client, several []api.Instance, logs client.Logs, out io.Writer) error {
	writers := terminal.Labelled(out, namesOf(several, nouns.Instances.Name))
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

func mergeLogs(ctx context.Context, c *client.Client, sources []logmerge.Source, logs logmerge.Options, streams terminal.Streams) error {
	logs.Out, logs.Warn = streams.Out, func(text string) { tell(streams.Err, "warning: %s", terminal.Printable(text)) }
	return logmerge.Print(ctx, c, sources, logs)
}
