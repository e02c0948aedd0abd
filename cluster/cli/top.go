package cli

import (
	"cmp"
	"context"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var usageColumns = terminal.Columns("name, vcpus, memory, processes, sampled, id, node", map[string]func(api.InstanceUsage) string{
	"vcpus": func(u api.InstanceUsage) string {
		return cmp.Or(nouns.Load(u.VCPUsUsed), "?") + "/" + terminal.Text(u.VCPUs)
	},
	"memory":    func(u api.InstanceUsage) string { return nouns.Amount(u.MemoryMiBUsed) + "/" + nouns.MiB(u.MemoryMiB) },
	"processes": func(u api.InstanceUsage) string { return nouns.Amount(u.Pids) },
	"sampled":   func(u api.InstanceUsage) string { return nouns.Age(u.Time) },
})

// ofAll puts the tenant before the columns of things of several tenants.
func ofAll[T any](columns []column[T]) []column[T] {
	return append(terminal.Columns[T]("tenant", nil), columns...)
}

func (s *session) top() *cli.Command {
	return s.output.For(&cli.Command{
		Name: "top", Usage: "Show the resource usage of active instances, busiest first", UsageText: "  ciao top",
		Action: s.user(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
			items, err := c.Usage(ctx)
			if err != nil {
				return err
			}
			slices.SortFunc(items, func(a, b api.InstanceUsage) int {
				return cmp.Or(cmp.Compare(b.VCPUsUsed, a.VCPUsUsed), cmp.Compare(b.MemoryMiBUsed, a.MemoryMiBUsed), cmp.Compare(a.Name, b.Name))
			})
			columns := usageColumns
			if slices.ContainsFunc(items, func(u api.InstanceUsage) bool { return u.Tenant != items[0].Tenant }) {
				columns = ofAll(columns)
			}
			return terminal.List(streams.Out, s.output, items, columns)
		}),
	})
}
