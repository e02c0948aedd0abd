package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) explain() *cli.Command {
	return &cli.Command{
		Name:        "explain",
		Usage:       "Explain where instances are placed, or why they are not ready",
		UsageText:   "  ciao explain instance web-1\n  ciao explain workload web.yaml --instances 3",
		Subcommands: []*cli.Command{s.explainInstance(), s.explainService(), s.explainRoute(), s.explainConnection(), s.explainWorkload()},
	}
}

func (s *session) explainInstance() *cli.Command {
	return s.output.For(&cli.Command{
		Name:      "instance",
		ArgsUsage: "INSTANCE",
		Usage:     "Explain why an instance is on its node, does not run, or is not ready",
		UsageText: "  ciao explain instance web-1\n  ciao --admin explain instance web-1 -o json",
		Description: `The reason for a placement is the one recorded at the time. Lines with "now" describe the cluster
as it is. Operators also see how much of each node is allocated.`,
		BashComplete: s.complete(instances),
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			e, err := c.ExplainInstance(ctx, args[0])
			switch {
			case err != nil:
				return instances.hint(ctx, c, args[0], unknownToController(err))
			case !s.wantsText():
				return terminal.Show(streams.Out, s.output, e, nil)
			}
			lines := nouns.InstanceStory(e, nouns.LastLogLine(ctx, c, e.Instance))
			if next := nouns.NextCommand(e); next != "" {
				lines = append(lines, "next: `"+next+"`")
			}
			return s.writeLines(ctx, streams.Out, lines)
		}),
	})
}

func (s *session) explainWorkload() *cli.Command {
	var count int
	return s.output.For(&cli.Command{
		Name:      "workload",
		ArgsUsage: "FILE|WORKLOAD…",
		Usage:     "Explain where new instances would go, without creating anything",
		UsageText: "  ciao explain workload web.yaml\n  ciao explain workload web --instances 20\n  ciao explain workload db.yaml -f '{{.fits}}'",
		Description: `Checks quotas, images, volumes and ports, and asks the scheduler. Nothing is reserved. Several
workloads are explained as if their instances were created together. FILE is any file that
ciao create workload or ciao apply reads, and - is standard input.
If the instances do not fit, the answer is printed and the exit code is 7, or that of the refusal,
such as 6 for a quota.`,
		Flags:        []cli.Flag{&cli.IntFlag{Name: "instances", Value: 1, Destination: &count, Usage: "ask about this `NUMBER` of instances of each workload"}},
		BashComplete: s.completeAll(workloads),
		Action: func(run *cli.Context) error {
			if count < 1 || count > cluster.MaxBatch {
				return terminal.Usage("--instances must be from 1 to %d", cluster.MaxBatch)
			}
			asked, err := terminal.Interruptible(run.Context, func() ([]api.ExplainWorkload, error) {
				return workloadsToExplain(unique(run.Args().Slice()), terminal.StreamsOf(run))
			})
			if err != nil {
				return err
			}
			if run.IsSet("instances") {
				for i := range asked {
					asked[i].Count = count
				}
			}
			return s.user(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
				found, err := c.ExplainWorkloads(ctx, asked...)
				if err != nil {
					return workloads.hint(ctx, c, "", unknownToController(err))
				}
				return cmp.Or(s.writeExplanations(ctx, streams.Out, found), firstMisfit(found))
			})(run)
		},
	})
}

func (s *session) writeExplanations(ctx context.Context, out io.Writer, found []api.WorkloadExplanation) error {
	if !s.wantsText() {
		return terminal.ShowAll(out, s.output, found, nil)
	}
	var lines []string
	for _, e := range found {
		lines = append(append(lines, ""), nouns.WorkloadStory(e)...)
	}
	return s.writeLines(ctx, out, lines[min(1, len(lines)):])
}

// firstMisfit returns an error with the exit code for the first workload that does not fit, or nil.
// The answer has already given the reason.
func firstMisfit(found []api.WorkloadExplanation) error {
	for _, e := range found {
		cause := cluster.ErrNoCapacity
		if e.Problem != nil {
			cause = e.Problem
		}
		if !e.Fits {
			return exit.Reword(exit.Status(exit.Code(cause)), "the instances of "+e.Workload+" do not fit")
		}
	}
	return nil
}

// workloadsToExplain reads the arguments. One that could be a workload's name or id is taken as
// that, unless there is such a file.
func workloadsToExplain(args []string, streams terminal.Streams) (asked []api.ExplainWorkload, err error) {
	for _, arg := range args {
		if info, err := os.Stat(arg); (err != nil || info.IsDir()) && (cluster.ValidName(arg) || cluster.ValidID(arg)) {
			asked = append(asked, api.ExplainWorkload{Workload: arg})
			continue
		}
		file := &config.Files{Notify: terminal.Notes(streams.Err)}
		if err := readFiles(file, []string{arg}, streams.In); err != nil {
			return nil, err
		}
		if len(file.Workloads)+len(file.Instances) == 0 {
			return nil, fmt.Errorf("%s: %w: the file has no workload", terminal.FileTitle(arg), cluster.ErrInvalid)
		}
		asked = append(asked, deploy.WorkloadsOf(file.Manifest)...)
	}
	return asked, nil
}

// unknownToController rewords the answer of a controller that lacks the route.
func unknownToController(err error) error {
	if p, ok := errors.AsType[*api.Problem](err); ok && p.Status == http.StatusNotFound && p.Kind == "" {
		return fmt.Errorf("%w: the controller is too old to explain placements; ask an operator to upgrade it", cluster.ErrUnavailable)
	}
	return err
}

func (s *session) wantsText() bool { return s.output.Format == "table" && s.output.Template == "" }

// writeLines prints lines with names in place of ids.
func (s *session) writeLines(ctx context.Context, out io.Writer, lines []string) error {
	for i, line := range lines {
		lines[i] = terminal.Printable(line)
	}
	text := strings.Join(lines, "\n")
	s.names.Rewrite(ctx, nil, &text)
	_, err := fmt.Fprintln(out, terminal.Escape(text))
	return err
}
