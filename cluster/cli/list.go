package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) list() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "List instances, workloads, nodes, …",
		UsageText: "  ciao list instances --state failed\n  ciao list nodes -o wide",
		Subcommands: []*cli.Command{
			s.listInstances(),
			listOf(s, workloads, "the tenant's and the public workloads", workloadList, (*client.Client).Workloads, byName(func(w api.Workload) string { return w.Name })),
			listOf(s, images, "the tenant's and the public images", imageList, (*client.Client).Images, byName(func(i api.Image) string { return i.Name })),
			listOf(s, volumes, "the tenant's volumes", volumeList, (*client.Client).Volumes, byName(func(v api.Volume) string { return v.Name })),
			listOf(s, sshKeys, "the tenant's SSH keys", sshKeyList, (*client.Client).SSHKeys, byName(func(k api.SSHKey) string { return k.Name })),
			s.listNodes(),
			listOf(s, tenants, "the tenants that you may act for", tenantColumns, (*client.Client).Tenants, byName(func(t api.Tenant) string { return t.Name })),
			listOf(s, cncis, "the CNCIs of the tenant's subnets", cnciColumns, (*client.Client).CNCIs, byName(func(c api.CNCI) string { return c.Tenant })),
			listOf(s, pools, "the pools of external IPs", poolColumns, (*client.Client).Pools, byName(func(p api.Pool) string { return p.Name })),
			listOf(s, externalIPs, "the tenant's external IPs", externalIPColumns, (*client.Client).ExternalIPs, func(a, b api.ExternalIP) int { return a.Address.Compare(b.Address) }),
			listOf(s, tokens, "the tokens with which machines can join the cluster (operator)", tokenList, (*client.Client).Tokens, func(a, b api.Token) int { return a.Created.Compare(b.Created) }),
			s.listQuotas(), s.listEvents(),
		},
	}
}

// listOf is a listing without flags of its own.
func listOf[T any](s *session, n resource, what string, columns []column[T], fetch func(*client.Client, context.Context) ([]T, error), order func(a, b T) int) *cli.Command {
	return s.output.For(&cli.Command{
		Name: n.plural, Aliases: []string{n.singular()}, Usage: "List " + what, UsageText: "  ciao list " + n.plural,
		Action: listed(s, n.operator, columns, func(ctx context.Context, c *client.Client, _ []string, _ terminal.Streams) ([]T, error) {
			items, err := fetch(c, ctx)
			slices.SortStableFunc(items, order)
			return items, err
		}),
	})
}

// byName orders things as people count: web-2 before web-10.
func byName[T any](name func(T) string) func(a, b T) int {
	const digits = "0123456789"
	return func(a, b T) int {
		one, other := name(a), name(b)
		stem, stem2 := strings.TrimRight(one, digits), strings.TrimRight(other, digits)
		return cmp.Or(cmp.Compare(stem, stem2), cmp.Compare(len(one), len(other)), cmp.Compare(one, other))
	}
}

func (s *session) listInstances() *cli.Command {
	var filter client.InstanceFilter
	return s.output.For(&cli.Command{
		Name: "instances", Aliases: []string{"instance"}, ArgsUsage: "[WORKLOAD]", Usage: "List instances, all or those of a workload",
		UsageText: `  ciao list instances web --state active
  ciao list instances --label tier=front -f '{{.name}} {{join "," .addresses}}'`,
		BashComplete: s.complete(workloads),
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "state", Destination: &filter.State, Usage: "only those in this `STATE`"},
			&cli.StringFlag{Name: "node", Destination: &filter.Node, Usage: "only those on the `NODE` with this id or, for operators, host name"},
			terminal.Repeated(&cli.StringFlag{Name: "label", Usage: "only those with the label `KEY=VALUE`; may be repeated"}, &filter.Labels),
		},
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			if len(args) == 1 {
				filter.Workload = args[0]
			}
			noteSelectors(streams.Err, filter.Labels)
			items, err := s.instances(ctx, c, filter)
			if err != nil {
				return err
			}
			columns := instanceList
			if s.output.Wide {
				columns = instanceWide
			}
			if slices.ContainsFunc(items, func(i api.Instance) bool { return i.Tenant != items[0].Tenant }) {
				columns = ofAll(columns)
			}
			return terminal.List(streams.Out, s.output, items, columns)
		}),
	})
}

func (s *session) instances(ctx context.Context, c *client.Client, filter client.InstanceFilter) ([]api.Instance, error) {
	if states := storedStates(); filter.State != "" && !slices.Contains(states, filter.State) {
		return nil, terminal.Usage("%q is not a state; the states are %s", filter.State, strings.Join(states, ", "))
	}
	var err error
	if filter.Node, err = nodeID(ctx, c, filter.Node); err != nil {
		return nil, err
	}
	items, err := c.Instances(ctx, filter)
	if err != nil && filter.Workload != "" {
		return nil, workloads.hint(ctx, c, filter.Workload, err)
	}
	slices.SortStableFunc(items, byName(func(i api.Instance) string { return i.Name }))
	slices.SortStableFunc(items, func(a, b api.Instance) int { return cmp.Compare(a.Tenant, b.Tenant) })
	return items, err
}

// storedStates are the states that a listed instance can be in.
func storedStates() []string {
	listed := slices.DeleteFunc(cluster.States(), func(s cluster.State) bool { return s == cluster.Gone })
	return namesOf(listed, func(s cluster.State) string { return string(s) })
}

// nodeID finds the id of a node by its host name, which is the operator's to know.
func nodeID(ctx context.Context, c *client.Client, ref string) (string, error) {
	if ref == "" || cluster.ValidID(ref) {
		return ref, nil
	}
	node, err := c.Node(ctx, ref)
	return node.ID, nodes.hint(ctx, c, ref, err)
}

func (s *session) listNodes() *cli.Command {
	var compute, network bool
	var labels []string
	return s.output.For(&cli.Command{
		Name: "nodes", Aliases: []string{"node"}, Usage: "List the nodes (operator)", UsageText: "  ciao list nodes --compute-nodes --label zone=a",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "compute-nodes", Destination: &compute, Usage: "only those that run instances"},
			&cli.BoolFlag{Name: "network-nodes", Destination: &network, Usage: "only those that run CNCIs"},
			terminal.Repeated(&cli.StringFlag{Name: "label", Usage: "only those that their operator gave the label `KEY=VALUE`; may be repeated"}, &labels),
		},
		Action: listed(s, operator, nodeColumns, func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) ([]api.Node, error) {
			noteSelectors(streams.Err, labels)
			role := ""
			switch {
			case compute && network:
				return nil, terminal.Usage("use --compute-nodes or --network-nodes, not both")
			case compute:
				role = string(cluster.Compute)
			case network:
				role = string(cluster.Network)
			}
			items, err := c.Nodes(ctx, role, labels...)
			slices.SortStableFunc(items, byName(func(n api.Node) string { return n.Hostname }))
			return items, err
		}),
	})
}

func (s *session) listQuotas() *cli.Command {
	return s.output.For(&cli.Command{
		Name: "quotas", Aliases: []string{"quota"}, ArgsUsage: "[TENANT]", Usage: "List what a tenant may have, and has", UsageText: "  ciao list quotas",
		BashComplete: s.complete(tenants),
		Action: listed(s, user, quotaColumns, func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) ([]api.QuotaItem, error) {
			tenant, err := actingTenant(ctx, c, args)
			if err != nil {
				return nil, err
			}
			quota, err := c.Quota(ctx, tenant)
			return quota.Items, tenants.hint(ctx, c, tenant, err)
		}),
	})
}

// actingTenant is the tenant that was named, or that the client acts for, or the only one there is.
func actingTenant(ctx context.Context, c *client.Client, args []string) (string, error) {
	if len(args) == 1 {
		return args[0], nil
	}
	if tenant := c.ActsFor(); tenant != "" {
		return tenant, nil
	}
	known, err := c.Tenants(ctx)
	if err != nil {
		return "", err
	}
	if len(known) != 1 {
		return "", terminal.Usage("say which tenant: you may act for %d; `ciao list tenants` shows them", len(known))
	}
	return known[0].ID, nil
}

func (s *session) listEvents() *cli.Command {
	var filter client.EventFilter
	var follow bool
	return s.output.For(&cli.Command{
		Name: "events", Aliases: []string{"event"}, Usage: "List what happened, oldest first", UsageText: "  ciao list events --instance web-1 --follow",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "follow", Destination: &follow, Usage: "go on with what happens, until Ctrl-C"},
			&cli.StringFlag{Name: "instance", Destination: &filter.Instance, Usage: "only those of this `INSTANCE`, a name or id"},
			&cli.StringFlag{Name: "node", Destination: &filter.Node, Usage: "only those of the `NODE` with this id or, for operators, host name"},
		},
		Action: s.user(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
			var err error
			if filter.Node, err = nodeID(ctx, c, filter.Node); err != nil {
				return err
			}
			if follow {
				return s.followEvents(ctx, c, filter, streams)
			}
			items, err := c.Events(ctx, filter)
			if err != nil {
				return err
			}
			return terminal.List(streams.Out, s.output, items, eventColumns)
		}),
	})
}

func (s *session) followEvents(ctx context.Context, c *client.Client, filter client.EventFilter, streams terminal.Streams) error {
	stream := terminal.NewStream(streams.Out, s.output, eventColumns)
	for event, err := range c.FollowEvents(ctx, filter) {
		if err != nil {
			return instances.hint(ctx, c, filter.Instance, err)
		}
		if err := stream.Write(event); err != nil {
			return err
		}
	}
	return terminal.Silent(context.Canceled) // Ctrl-C is how it ends
}
