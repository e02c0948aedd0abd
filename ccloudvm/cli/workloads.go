package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/create"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// known is a workload that can be created by name.
type known struct {
	Name   string `json:"name"`
	About  string `json:"about"`
	Origin string `json:"origin"`
}

func (c *command) workloads() *cli.Command {
	all := c.listWorkloads("workloads", "  ccloudvm workloads\n  ccloudvm workloads explain docker\n  ccloudvm workloads show docker > mine.yaml")
	all.Subcommands = []*cli.Command{
		c.listWorkloads("list", "  ccloudvm workloads list"), c.showWorkload(), c.checkWorkload(), c.explainWorkload(),
	}
	return all
}

func (c *command) listWorkloads(name, examples string) *cli.Command {
	return c.output.For(&cli.Command{
		Name: name, Usage: "List the available workloads", UsageText: examples,
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			var list []known
			for _, name := range m.Workloads.Names() {
				source, err := m.Workloads.Find(run.Context, name, "")
				if err != nil {
					return err
				}
				list = append(list, known{Name: name, About: about(string(source.Text)), Origin: source.Origin})
			}
			return terminal.List(c.streams.Out, c.output, list, []terminal.Column[known]{
				{Title: "name", Value: func(k known) string { return k.Name }},
				{Title: "about", Value: func(k known) string { return k.About }},
				{Title: "origin", Value: func(k known) string { return k.Origin }},
			})
		}),
	})
}

// about returns the description in the first line of a workload file.
func about(text string) string {
	first, _, _ := strings.Cut(text, "\n")
	comment, found := strings.CutPrefix(strings.TrimSpace(first), "# ")
	if !found {
		return ""
	}
	return strings.TrimSpace(comment)
}

func (c *command) showWorkload() *cli.Command {
	return &cli.Command{
		Name: "show", ArgsUsage: "WORKLOAD|FILE", Usage: "Print a workload's file, as a starting point for your own",
		UsageText: "  ccloudvm workloads show docker > mine.yaml", BashComplete: c.completeWorkload,
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			source, err := m.Workloads.Find(run.Context, run.Args().First(), "")
			if err != nil {
				return err
			}
			_, err = c.streams.Out.Write(source.Text)
			return err
		}),
	}
}

func (c *command) checkWorkload() *cli.Command {
	return &cli.Command{
		Name: "check", ArgsUsage: "WORKLOAD|FILE…", Usage: "Report all errors in workload files",
		UsageText: "  ccloudvm workloads check mine.yaml", BashComplete: c.completeWorkload,
		Description: "Exits with 2 if there are errors. Warnings point out likely mistakes.",
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			var wrong []error
			for _, name := range run.Args().Slice() {
				plan, err := create.Preview(run.Context, m, state.CreateRequest{Workload: name})
				if err != nil && !errors.Is(err, ccloudvm.ErrHost) { // which is not the file's fault
					wrong = append(wrong, err)
					continue
				}
				for _, warning := range plan.Warnings {
					fmt.Fprintf(c.streams.Out, "warning: %s\n", warning)
				}
				fmt.Fprintf(c.streams.Out, "%s can be created\n", name)
			}
			return errors.Join(wrong...)
		}),
	}
}

func (c *command) explainWorkload() *cli.Command {
	var config []string
	var architecture string
	explain := &cli.Command{
		Name: "explain", ArgsUsage: "WORKLOAD|FILE", Usage: "Show the merged workload, the source of each value, and the QEMU command line",
		UsageText: "  ccloudvm workloads explain docker\n  ccloudvm workloads explain docker -o json", BashComplete: c.completeWorkload,
		Flags:  []cli.Flag{archFlag(&architecture), cloudInitFlag(&config), c.output.FormatFlag()},
		Before: func(*cli.Context) error { return c.output.Check() },
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			req := state.CreateRequest{Workload: run.Args().First(), Arch: architecture}
			var err error
			if req.CloudInit, err = c.cloudInit(run, m, config); err != nil {
				return err
			}
			plan, err := create.Preview(run.Context, m, req)
			if err != nil {
				return err
			}
			for _, warning := range plan.Warnings {
				fmt.Fprintf(c.streams.Err, "warning: %s\n", warning)
			}
			var out strings.Builder
			if c.output.Format == "table" {
				err = explained(&out, plan)
			} else {
				err = terminal.Show(&out, c.output, plan, nil)
			}
			fmt.Fprint(c.streams.Out, concealed(out.String()))
			return err
		}),
	}
	return explain
}

// explained writes a plan as a workload file.
func explained(out io.Writer, plan create.Plan) error {
	text, err := plan.Text()
	if err != nil {
		return err
	}
	words := make([]string, len(plan.QEMU))
	for i, word := range plan.QEMU {
		words[i] = terminal.Quote(word)
	}
	_, err = fmt.Fprintf(out, "%s...\n# %s\n", text, strings.Join(words, " "))
	return err
}

// cloudInitFlag is --cloud-init of create and explain.
func cloudInitFlag(files *[]string) cli.Flag {
	return terminal.Repeated(&cli.StringFlag{Name: "cloud-init", Usage: "merge the cloud-config from `FILE`, a URL or standard input (-)"}, files)
}

// cloudInit reads the files of that flag.
func (c *command) cloudInit(run *cli.Context, m *instance.Manager, files []string) ([]workload.Source, error) {
	var all []workload.Source
	for i, file := range files {
		if file == "-" && !slices.Contains(files[:i], file) {
			text, err := io.ReadAll(io.LimitReader(c.streams.In, 2<<20)) // the workload has its own limit
			if err != nil {
				return nil, fmt.Errorf("read the cloud-config: %w", err)
			}
			all = append(all, workload.Source{Origin: "standard input", Text: text})
			continue
		}
		if !strings.Contains(file, "://") {
			file = absolute(file)
		}
		source, err := m.Workloads.Find(run.Context, file, "")
		if err != nil {
			return nil, err
		}
		all = append(all, source)
	}
	return all, nil
}
