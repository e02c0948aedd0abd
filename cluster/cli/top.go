package cli

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var usageColumns = terminal.Columns("name, vcpus, memory, disk, processes, sampled, id, node", map[string]func(api.InstanceUsage) string{
	"vcpus": func(u api.InstanceUsage) string {
		return cmp.Or(nouns.Load(u.VCPUsUsed), "?") + "/" + terminal.Text(u.VCPUs)
	},
	"memory":    func(u api.InstanceUsage) string { return nouns.Amount(u.MemoryMiBUsed) + "/" + nouns.MiB(u.MemoryMiB) },
	"disk":      func(u api.InstanceUsage) string { return nouns.Size(max(0, u.DiskMiBUsed) << 20) },
	"processes": func(u api.InstanceUsage) string { return nouns.Amount(u.Pids) },
	"sampled":   func(u api.InstanceUsage) string { return nouns.Age(u.Time) },
})

var sampleColumns = terminal.Columns("time, vcpus, memory", map[string]func(api.Sample) string{
	"vcpus":  func(s api.Sample) string { return cmp.Or(nouns.Load(s.VCPUs), "?") },
	"memory": func(s api.Sample) string { return nouns.Amount(int64(math.Round(s.MemoryMiB))) + " MiB" },
})

// ofAll prepends the TENANT column.
func ofAll[T any](columns []column[T]) []column[T] {
	return append(terminal.Columns[T]("tenant", nil), columns...)
}

func (s *session) top() *cli.Command {
	var period, instance, node string
	return s.output.For(&cli.Command{
		Name: "top", Usage: "Show the resource usage of active instances, busiest first",
		UsageText: "  ciao top\n  ciao top --history hour --instance web-1",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "history", Destination: &period, Usage: "show the total usage during the last `PERIOD`: hour or day"},
			&cli.StringFlag{Name: "instance", Destination: &instance, Usage: "with --history: only this `INSTANCE` (name or id)"},
			&cli.StringFlag{Name: "node", Destination: &node, Usage: "with --history: the instances on this `NODE` (operator)"},
		},
		Action: func(run *cli.Context) error {
			switch {
			case period == "" && instance == "" && node == "":
				return s.user(s.showUsage)(run)
			case period != api.LastHour && period != api.LastDay:
				return terminal.Usage("use --history hour or --history day")
			case instance != "" && node != "":
				return terminal.Usage("use --instance or --node, not both")
			}
			return s.as(node != "", func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
				history, err := usageHistory(ctx, c, period, instance, node)
				if err != nil {
					return err
				}
				return terminal.List(streams.Out, s.output, history.Samples, sampleColumns)
			})(run)
		},
	})
}

func usageHistory(ctx context.Context, c *client.Client, period, instance, node string) (history api.History, err error) {
	switch {
	case instance != "":
		if history, err = c.InstanceHistory(ctx, instance, period); err != nil {
			err = instances.hint(ctx, c, instance, err)
		}
	case node != "":
		if history, err = c.NodeHistory(ctx, node, period); err != nil {
			err = nodes.hint(ctx, c, node, err)
		}
	default:
		history, err = c.History(ctx, period)
	}
	return history, err
}

func (s *session) showUsage(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
	items, err := c.Usage(ctx)
	if err != nil {
		return err
	}
	sorting.Sort(items, func(a, b api.InstanceUsage) int {
		return cmp.Or(cmp.Compare(b.VCPUsUsed, a.VCPUsUsed), cmp.Compare(b.MemoryMiBUsed, a.MemoryMiBUsed), cmp.Compare(a.Name, b.Name))
	})
	columns := usageColumns
	if slices.ContainsFunc(items, func(u api.InstanceUsage) bool { return u.Tenant != items[0].Tenant }) {
		columns = ofAll(columns)
	}
	return terminal.List(streams.Out, s.output, items, columns)
}
