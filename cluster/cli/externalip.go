package cli

import (
	"context"
	"errors"
	"net/netip"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var pools = declare(nouns.Pools, noun{
	example:          "lab",
	listUsage:        "List the pools of external IPs",
	removeUsage:      "Delete pools whose addresses are all unused (operator)",
	removeAsOperator: true,
})

var externalIPs = declare(nouns.ExternalIPs, noun{
	argument:    "ADDRESS",
	example:     "198.51.100.17",
	listUsage:   "List the tenant's external IPs",
	removeUsage: "Release detached external IPs to their pools",
})

// eitherNoun completes the names of two of a tenant's nouns.
type eitherNoun [2]namer

func (eitherNoun) asOperator() bool { return false }

func (e eitherNoun) names(ctx context.Context, c *client.Client) ([]string, error) {
	first, err := e[0].names(ctx, c)
	second, err2 := e[1].names(ctx, c)
	return append(first, second...), errors.Join(err, err2)
}

func (s *session) createPool() *cli.Command {
	var cidrs, addresses []string
	return s.output.For(&cli.Command{
		Name: "pool", ArgsUsage: "NAME", Usage: "Create a pool of external IPs (operator)",
		UsageText: "  ciao create pool lab --cidr 198.51.100.16/28 --address 198.51.100.40",
		Flags: []cli.Flag{
			terminal.Repeated(&cli.StringFlag{Name: "cidr", Usage: "add the range `CIDR`, without its first and last address; may be repeated"}, &cidrs),
			terminal.Repeated(&cli.StringFlag{Name: "address", Usage: "add a single `ADDRESS`; may be repeated"}, &addresses),
		},
		Action: shown(s, operator, detailsOf(nouns.Pools), func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) (api.Pool, error) {
			if len(cidrs)+len(addresses) == 0 {
				return api.Pool{}, terminal.Usage("name the addresses: --cidr 198.51.100.16/28, or --address")
			}
			return c.CreatePool(ctx, api.CreatePool{Name: args[0], Addresses: append(cidrs, addresses...)})
		}),
	})
}

func (s *session) add() *cli.Command {
	return s.changePool("add", "Add addresses to a pool (operator)", func(addresses []string) api.UpdatePool { return api.UpdatePool{Add: addresses} })
}

func (s *session) remove() *cli.Command {
	return s.changePool("remove", "Remove unused addresses from a pool (operator)", func(addresses []string) api.UpdatePool { return api.UpdatePool{Remove: addresses} })
}

// changePool is a command that changes the addresses of a pool.
func (s *session) changePool(verb, usage string, update func([]string) api.UpdatePool) *cli.Command {
	example := "  ciao " + verb + " external-ip lab 198.51.100.32/28 198.51.100.41"
	return &cli.Command{Name: verb, Usage: usage, UsageText: example, Subcommands: []*cli.Command{s.output.For(&cli.Command{
		Name: "external-ip", Aliases: []string{"external-ips"}, ArgsUsage: "POOL CIDR|ADDRESS…", Usage: usage, UsageText: example, BashComplete: s.complete(pools),
		Action: shown(s, operator, detailsOf(nouns.Pools), func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) (api.Pool, error) {
			changed, err := c.UpdatePool(ctx, args[0], update(args[1:]))
			return changed, pools.hint(ctx, c, args[0], err)
		}),
	})}}
}

func (s *session) createExternalIP() *cli.Command {
	return s.output.For(&cli.Command{
		Name: "external-ip", Aliases: []string{"external-ips"}, ArgsUsage: "[POOL]", Usage: "Reserve an external IP from a pool",
		UsageText: "  ciao create external-ip lab", BashComplete: s.complete(pools),
		Action: shown(s, user, detailsOf(nouns.ExternalIPs), func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) (api.ExternalIP, error) {
			pool := strings.Join(args, "") // one at most
			created, err := c.CreateExternalIP(ctx, api.CreateExternalIP{Pool: pool})
			return created, pools.hint(ctx, c, pool, err)
		}),
	})
}

func (s *session) attachExternalIP() *cli.Command {
	var wait waitFlags
	return s.output.For(&cli.Command{
		Name: "external-ip", ArgsUsage: "ADDRESS|POOL INSTANCE|SERVICE", Usage: "Attach an external IP, or a new one from a pool, to an instance or service",
		UsageText: "  ciao attach external-ip lab web-1 --wait", BashComplete: s.complete(eitherNoun{externalIPs, pools}, eitherNoun{instances, services}), Flags: wait.flags(),
		Action: shown(s, user, detailsOf(nouns.ExternalIPs), func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) (api.ExternalIP, error) {
			attached, err := attachTo(ctx, c, args[0], args[1])
			attached, err = settled(ctx, wait, attached, err, func(ctx context.Context) (api.ExternalIP, error) {
				return c.AwaitExternalIP(ctx, attached.Address.String(), cluster.ExternalMapped)
			})
			return attached, pools.hint(ctx, c, args[0], err)
		}),
	})
}

// attachTo attaches the named address, or a new one of the named pool.
func attachTo(ctx context.Context, c *client.Client, ref, instance string) (api.ExternalIP, error) {
	if _, err := netip.ParseAddr(ref); err == nil {
		return c.AttachExternalIP(ctx, ref, instance)
	}
	return c.CreateExternalIP(ctx, api.CreateExternalIP{Pool: ref, Instance: instance})
}

func (s *session) detachExternalIP() *cli.Command {
	var wait waitFlags
	return s.output.For(&cli.Command{
		Name: "external-ip", ArgsUsage: "ADDRESS…", Usage: "Detach external IPs; the tenant keeps them",
		UsageText: "  ciao detach external-ip 198.51.100.17", BashComplete: s.completeAll(externalIPs), Flags: wait.flags(),
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			detach := func(c *client.Client, ctx context.Context, name string) (api.ExternalIP, error) {
				detached, err := c.DetachExternalIP(ctx, name)
				return settled(ctx, wait, detached, err, func(ctx context.Context) (api.ExternalIP, error) {
					return c.AwaitExternalIP(ctx, detached.Address.String(), cluster.ExternalReserved)
				})
			}
			return each(ctx, c, externalIPs, args, (*client.Client).ExternalIP, detach, showing(s, streams, detailsOf(nouns.ExternalIPs)))
		}),
	})
}
