package cli

import (
	"cmp"
	"context"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var tenants = declare(nouns.Tenants, noun{
	example:     "blue",
	operator:    true,
	listUsage:   "List the tenants that you may act for",
	removeUsage: "Delete tenants that have no instances, volumes or external IPs (operator)",
})

func (s *session) createTenant() *cli.Command {
	var request api.CreateTenant
	return s.output.For(&cli.Command{
		Name: "tenant", ArgsUsage: "NAME", Usage: "Create a tenant (operator)", UsageText: "  ciao create tenant acme",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "name", Destination: &request.Name, Usage: "its `NAME`, if the argument is its UUID"},
			&cli.StringFlag{Name: "id", Destination: &request.ID, Usage: "the tenant's `UUID` (default a new one)"},
			&cli.IntFlag{Name: "cidr-prefix-size", Destination: &request.SubnetBits, Usage: "prefix `LENGTH` of its subnets, 16 to 29 (default 24)"},
			&cli.BoolFlag{Name: "create-privileged-containers", Destination: &request.PrivilegedContainers, Usage: "allow privileged containers, which can control their node"},
		},
		Action: shown(s, operator, detailsOf(nouns.Tenants), func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) (api.Tenant, error) {
			switch {
			case request.Name == "":
				request.Name = args[0]
			case request.ID != "" || !cluster.ValidID(strings.ToLower(args[0])):
				return api.Tenant{}, terminal.Usage("use either `ciao create tenant NAME --id UUID` or `ciao create tenant UUID --name NAME`")
			default:
				request.ID = strings.ToLower(args[0])
			}
			if cluster.ValidID(request.Name) {
				request.ID = cmp.Or(request.ID, request.Name)
			}
			return c.CreateTenant(ctx, request)
		}),
	})
}

func (s *session) updateTenant() *cli.Command {
	var name string
	var bits int
	var privileged, factor bool
	return s.output.For(&cli.Command{
		Name: "tenant", ArgsUsage: "TENANT", Usage: "Change a tenant (operator)", UsageText: "  ciao update tenant acme --name acme-labs", BashComplete: s.complete(tenants),
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "name", Destination: &name, Usage: "its new `NAME`"},
			&cli.IntFlag{Name: "cidr-prefix-size", Destination: &bits, Usage: "prefix `LENGTH` of its new subnets, 16 to 29"},
			&cli.BoolFlag{Name: "create-privileged-containers", Destination: &privileged, Usage: "allow privileged containers; =false forbids them"},
			&cli.BoolFlag{Name: "require-second-factor", Destination: &factor, Usage: "require its users to have one; =false stops that"},
		},
		Action: func(run *cli.Context) error {
			var update api.UpdateTenant
			if run.IsSet("name") {
				update.Name = &name
			}
			if run.IsSet("cidr-prefix-size") {
				update.SubnetBits = &bits
			}
			if run.IsSet("create-privileged-containers") {
				update.PrivilegedContainers = &privileged
			}
			if run.IsSet("require-second-factor") {
				update.RequireSecondFactor = &factor
			}
			if update == (api.UpdateTenant{}) {
				return terminal.Usage("nothing to change: use --name, --cidr-prefix-size, --create-privileged-containers or --require-second-factor")
			}
			return shown(s, operator, detailsOf(nouns.Tenants), func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) (api.Tenant, error) {
				return updated(ctx, c, tenants, args[0], (*client.Client).Tenant, func(c *client.Client) (api.Tenant, error) { return c.UpdateTenant(ctx, args[0], update) })
			})(run)
		},
	})
}
