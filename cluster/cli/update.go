package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/intel"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var quotaColumns = terminal.Columns("name, used, limit", map[string]func(api.QuotaItem) string{
	"used": func(q api.QuotaItem) string {
		if q.Each { // there is no sum of which something could be used
			return ""
		}
		return terminal.Text(q.Used)
	},
})

func (s *session) listQuotas() *cli.Command {
	var all bool
	return s.output.For(&cli.Command{
		Name: "quotas", Aliases: []string{"quota"}, ArgsUsage: "[TENANT]", Usage: "List a tenant's quotas and usage", UsageText: "  ciao list quotas",
		Flags:        []cli.Flag{&cli.BoolFlag{Name: "all", Destination: &all, Usage: "include the limits on stored resources"}},
		BashComplete: s.complete(tenants),
		Action: listed(s, user, quotaColumns, func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) ([]api.QuotaItem, error) {
			acting := c
			if len(args) == 1 {
				acting = c.ForTenant(args[0])
			}
			tenant, err := nouns.ActingTenant(ctx, acting)
			if err != nil {
				return nil, err
			}
			quota, err := c.Quota(ctx, tenant)
			if all {
				quota.Items = append(quota.Items, quota.Stored...)
			}
			return quota.Items, tenants.hint(ctx, c, tenant, err)
		}),
	})
}

var quotaNames = []string{
	api.QuotaInstances, api.QuotaVCPUs, api.QuotaMemoryMiB, api.QuotaDiskMiB, api.QuotaImages, api.QuotaExternalIPs, api.QuotaVolumes,
	api.QuotaInstanceVCPUs, api.QuotaInstanceMemoryMiB, api.QuotaInstanceDiskMiB, api.QuotaRoutes, api.QuotaRequests,
}

func (s *session) updateQuota() *cli.Command {
	return s.output.For(&cli.Command{
		Name: "quota", ArgsUsage: "TENANT NAME VALUE|unlimited", Usage: "Change a tenant's quota (operator)",
		UsageText:    "  ciao update quota acme instances 50\n  ciao update quota acme memory_mib 4GiB",
		Description:  "NAME is one of " + strings.Join(quotaNames[:7], ", ") + ",\n" + strings.Join(quotaNames[7:], ", ") + ",\nor another that `ciao list quotas --all` shows.\nThe names of Intel's ciao, such as tenant-vcpu-quota, work too.",
		BashComplete: s.completeQuota,
		Action: listed(s, operator, quotaColumns, func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) ([]api.QuotaItem, error) {
			name, value, err := intel.Quota(args[1], args[2], streams.Err)
			if err != nil {
				return nil, err
			}
			if value, err = nouns.QuotaLimit(name, value); err != nil {
				return nil, fmt.Errorf("quota %s: %w: %w", name, cluster.ErrInvalid, err)
			}
			quota, err := updated(ctx, c, tenants, args[0], (*client.Client).Quota, func(c *client.Client) (api.Quota, error) {
				return c.UpdateQuota(ctx, args[0], api.UpdateQuota{Limits: map[string]string{name: value}})
			})
			others := func(bound api.QuotaItem) bool { return bound.Name != name }
			return append(quota.Items, slices.DeleteFunc(quota.Stored, others)...), err
		}),
	})
}

// updated looks a resource up and changes it, unless somebody else changes it in between.
func updated[T any](ctx context.Context, c *client.Client, n *noun, name string, look fetch[T], change func(*client.Client) (T, error)) (T, error) {
	c = c.Guarded()
	if found, err := look(c, ctx, name); err != nil {
		return found, n.hint(ctx, c, name, err)
	}
	changed, err := change(c)
	return changed, client.Overtaken(err, cluster.ErrNotFound)
}
