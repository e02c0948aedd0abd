package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var instances = noun[api.Instance]{
	Noun:    nouns.Instances,
	example: "web-1",
}

// instanceWide are the columns of -o wide.
var instanceWide = terminal.Columns("name, state, restarts, kind, workload, node, addresses, external ips, ports, age, id, reason", instances.Values)

func (s *session) createInstance() *cli.Command {
	var request api.CreateInstances
	var labels, keys, given []string
	var wait waitFlags
	return s.output.For(&cli.Command{
		Name: "instance", Aliases: []string{"instances"}, ArgsUsage: "WORKLOAD", Usage: "Create instances of a workload, atomically",
		UsageText: `  ciao create instance busybox --instances 3 --wait
  ciao create instance debian-12 --name db --ssh-key ~/.ssh/id_ed25519.pub --volume data`,
		BashComplete: s.complete(workloads),
		Flags: append([]cli.Flag{
			&cli.IntFlag{Name: "instances", Value: 1, Destination: &request.Count, Usage: "create this `NUMBER` of instances"},
			&cli.StringFlag{Name: "name", Destination: &request.Name, Usage: "`NAME` of the instance; several are called NAME-1, NAME-2, …"},
			terminal.Repeated(&cli.StringFlag{Name: "label", Usage: "add the label `KEY=VALUE`; may be repeated"}, &labels),
			terminal.Repeated(&cli.StringFlag{Name: "ssh-key", Usage: "authorize this key in VMs: `NAME|./FILE`; may be repeated"}, &keys),
			terminal.Repeated(&cli.StringFlag{Name: "volume", Usage: "attach the volume `VOLUME[:TARGET[:ro]]`; may be repeated"}, &given),
		}, wait.flags()...),
		Action: listed(s, user, instances.ListColumns(), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (created []api.Instance, err error) {
			if request.Labels, err = parseLabels(labels); err != nil {
				return nil, err
			}
			noteSelectors(streams.Err, labels)
			if err = addKeys(&request, keys); err != nil {
				return nil, err
			}
			if request.Volumes, err = parseVolumes(given); err != nil {
				return nil, err
			}
			if request.Count < 1 {
				return nil, terminal.Usage("--instances must be at least 1")
			}
			request.Workload = args[0]
			if created, err = c.CreateInstances(ctx, request); err != nil {
				return nil, hintCreate(ctx, c, request, err)
			}
			return wait.until(ctx, c, streams, "active", created, client.Active)
		}),
	})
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
			&cli.StringFlag{Name: "node", Destination: &filter.Node, Usage: "only instances on this `NODE` (name or id)"},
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
			columns := instances.ListColumns()
			if s.output.Wide {
				columns = instanceWide
			}
			return terminal.List(streams.Out, s.output, items, instances.withTenant(columns, items))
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
	slices.SortStableFunc(items, nouns.ByName(func(i api.Instance) string { return i.Name }))
	slices.SortStableFunc(items, func(a, b api.Instance) int { return cmp.Compare(a.Tenant, b.Tenant) })
	return items, err
}

// storedStates are the states that a listed instance can be in.
func storedStates() []string {
	listed := slices.DeleteFunc(cluster.States(), func(s cluster.State) bool { return s == cluster.Gone })
	return namesOf(listed, func(s cluster.State) string { return string(s) })
}

func (s *session) deleteInstance() *cli.Command {
	var all bool
	var wait waitFlags
	return &cli.Command{
		Name: "instance", Aliases: []string{"instances"}, ArgsUsage: "[INSTANCE…]", Usage: "Delete instances and their ephemeral volumes",
		UsageText: "  ciao delete instance web-1 web-2 --wait\n  ciao delete instance --all", BashComplete: s.completeAll(instances),
		Flags: append(wait.flags(), &cli.BoolFlag{Name: "all", Destination: &all, Usage: "delete all instances of the tenant"}),
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			if all == (len(args) > 0) {
				return terminal.Usage("name the instances to delete, or use --all")
			}
			deleting, problem := deleteInstances(ctx, c, args, all)
			if _, err := wait.until(ctx, c, streams, "gone", deleting, client.Deleted); err != nil {
				return also(problem, err)
			}
			if problem == nil {
				fmt.Fprintf(streams.Err, "%s %s\n", plural(len(deleting), "instance"), wait.word("deleted", "deleting"))
			}
			return problem
		}),
	}
}

func deleteInstances(ctx context.Context, c *client.Client, names []string, all bool) ([]api.Instance, error) {
	if !all {
		if err := allThere(ctx, c, instances, names, (*client.Client).Instance); err != nil {
			return nil, err
		}
		return eachInstance(ctx, c, names, (*client.Client).DeleteInstance)
	}
	present, err := c.Instances(ctx, client.InstanceFilter{})
	if err != nil {
		return nil, err
	}
	if _, err = c.DeleteInstances(ctx, client.InstanceFilter{}); err != nil {
		return nil, err
	}
	return present, nil
}
