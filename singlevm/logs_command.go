package singlevm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/internal/terminal"
)

func (c *commands) logs() *cli.Command {
	var lines int
	var follow bool
	return &cli.Command{
		Name: "logs", ArgsUsage: "[DAEMON…]", Usage: "Print the logs of the named daemons, or of all",
		UsageText: "  singlevm logs -f\n  singlevm logs scheduler launcher -n 20", BashComplete: c.complete((*Setup).daemonNames),
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "lines", Aliases: []string{"n"}, Value: 100, Destination: &lines, Usage: "only the last `LINES`"},
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Destination: &follow, Usage: "follow the logs until Ctrl-C"},
		},
		Action: c.harness(func(run *cli.Context, s *Setup) error {
			return s.Logs(run.Context, c.streams, run.Args().Slice(), lines, follow)
		}),
	}
}

// Logs prints the logs of daemons, of all if none is wanted: of several one after the other, or all
// at the same time if they are followed, each line with its daemon.
func (s *Setup) Logs(ctx context.Context, streams terminal.Streams, wanted []string, lines int, follow bool) error {
	names, err := s.daemonNames(ctx)
	if err != nil {
		return err
	}
	if len(wanted) == 0 {
		wanted = names
	}
	for _, daemon := range wanted {
		if !slices.Contains(names, daemon) {
			return terminal.Usage("there is no daemon %q; the daemons are %s", daemon, strings.Join(names, ", "))
		}
	}
	if len(wanted) == 1 {
		return s.log(ctx, streams.Out, streams.Err, wanted[0], lines, follow)
	}
	writers := terminal.Labelled(streams.Out, wanted)
	reading, ctx := errgroup.WithContext(ctx)
	if !follow {
		reading.SetLimit(1)
	}
	for i, daemon := range wanted {
		reading.Go(func() error {
			return errors.Join(s.log(ctx, writers[i], streams.Err, daemon, lines, follow), writers[i].Close())
		})
	}
	return reading.Wait()
}

func (s *Setup) daemonNames(ctx context.Context) (names []string, err error) {
	daemons, err := s.Status(ctx)
	for _, d := range daemons {
		names = append(names, d.Name)
	}
	return names, err
}

func (s *Setup) log(ctx context.Context, out, errs io.Writer, daemon string, lines int, follow bool) error {
	words := s.supervisor.Logs(daemon, lines, follow)
	command := exec.CommandContext(ctx, words[0], words[1:]...)
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) }
	command.Stdout, command.Stderr = out, errs
	if err := command.Run(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("%s: %w", strings.Join(words, " "), err)
	}
	return nil
}
