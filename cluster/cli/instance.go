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
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/intel"
	"github.com/ciaocloud/ciao/cluster/cli/internal/listwatch"
	"github.com/ciaocloud/ciao/cluster/cli/internal/remote"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/keyfile"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var instances = declare(nouns.Instances, noun{
	example:  "web-1",
	survival: nouns.OfAny(func(i api.Instance) client.SurvivalFilter { return client.SurvivalFilter{Instance: i.ID} }),
})

// instanceWide are the columns of -o wide.
var instanceWide = instances.ColumnsNamed("name, state, restarts, kind, workload, node, addresses, external ips, ports, age, id, reason")

func (s *session) createInstance() *cli.Command {
	var request api.CreateInstances
	var labels, keys, given []string
	var environment remote.Environment
	var wait waitFlags
	return s.output.For(&cli.Command{
		Name: "instance", Aliases: []string{"instances"}, ArgsUsage: "[WORKLOAD]", Usage: "Create instances of a workload, atomically",
		UsageText: `  ciao create instance busybox --instances 3 --wait
  ciao create instance debian-12 --name db --ssh-key ~/.ssh/id_ed25519.pub --volume data
  ciao create instance --from before-upgrade --name trial`,
		BashComplete: s.complete(workloads),
		Flags: slices.Concat([]cli.Flag{
			&cli.IntFlag{Name: "instances", Value: 1, Destination: &request.Count, Usage: "create this `NUMBER` of instances"},
			&cli.StringFlag{Name: "name", Destination: &request.Name, Usage: "`NAME` of the instance; several are called NAME-1, NAME-2, …"},
			&cli.StringFlag{Name: "from", Destination: &request.From, Usage: "restore this `SNAPSHOT` or backup, in place of a workload"},
			terminal.Repeated(&cli.StringFlag{Name: "label", Usage: "add the label `KEY=VALUE`; may be repeated"}, &labels),
			terminal.Repeated(&cli.StringFlag{Name: "ssh-key", Usage: "authorize this key in VMs: `NAME|./FILE`; may be repeated"}, &keys),
			terminal.Repeated(&cli.StringFlag{Name: "volume", Usage: "attach `VOLUME[:TARGET[:ro]]`; :shared shares it; repeatable"}, &given),
		}, environment.Flags(), wait.flags()),
		Action: listed(s, user, columnsOf(nouns.Instances), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (created []api.Instance, err error) {
			labels := intel.TraceLabels(labels, streams.Err)
			if request.Labels, err = parseLabels(labels); err != nil {
				return nil, err
			}
			noteSelectors(streams.Err, labels)
			if err = keyfile.Add(&request, keys); err != nil {
				return nil, err
			}
			if request.Volumes, err = parseVolumes(given); err != nil {
				return nil, err
			}
			if request.Environment, err = environment.Read(ctx); err != nil {
				return nil, err
			}
			if request.Count < 1 {
				return nil, terminal.Usage("--instances must be at least 1")
			}
			if request.Workload = strings.Join(args, ""); request.Workload+request.From == "" {
				return nil, terminal.Usage("WORKLOAD is missing; use: ciao create instance WORKLOAD, or --from with a snapshot or backup")
			}
			if created, err = c.CreateInstances(ctx, request); err != nil {
				return nil, hintCreate(ctx, c, request, err)
			}
			if request.From != "" && created[0].Restore != "" {
				if _, err := wait.restored(ctx, c, streams, created[0].Restore); err != nil {
					return nil, err
				}
			}
			return wait.until(ctx, c, streams, "active", created, client.Ready)
		}),
	})
}

// instanceFilterFlags returns the flags that select instances by state, node and label.
func instanceFilterFlags(filter *client.InstanceFilter) []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "state", Destination: &filter.State, Usage: "only those in this `STATE`, or in one of STATE,STATE"},
		&cli.StringFlag{Name: "node", Destination: &filter.Node, Usage: "only instances on this `NODE` (name or id)"},
		terminal.Repeated(&cli.StringFlag{Name: "label", Usage: "only those with the label `KEY=VALUE`; may be repeated"}, &filter.Labels),
	}
}

func (s *session) listInstances() *cli.Command {
	var filter client.InstanceFilter
	var query client.Query
	var watch bool
	return s.output.For(&cli.Command{
		Name: "instances", Aliases: []string{"instance"}, ArgsUsage: "[WORKLOAD]", Usage: "List instances, all or those of a workload",
		UsageText: `  ciao list instances web --state active --watch
  ciao list instances --search 'web tier=front' --sort age --limit 20
  ciao list instances --label tier=front -f '{{.name}} {{join "," .addresses}}'`,
		BashComplete: s.complete(workloads),
		Flags:        slices.Concat(instanceFilterFlags(&filter), queryFlags(&query), []cli.Flag{listwatch.Flag(&watch)}),
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			if len(args) == 1 {
				filter.Workload = args[0]
			}
			noteSelectors(streams.Err, filter.Labels)
			if err := resolveFilter(ctx, c, &filter); err != nil {
				return err
			}
			columns := instances.ListColumns()
			if s.output.Wide {
				columns = instanceWide
			}
			list := func() ([]any, error) {
				items, err := findInstances(ctx, c, filter, query)
				return nouns.Items(items), err
			}
			if watch {
				return listwatch.Instances(ctx, c, instances.printer(s, streams, columns), filter, query, list)
			}
			items, err := list()
			if err != nil {
				return err
			}
			return terminal.List(streams.Out, s.output, items, instances.withTenant(columns, items))
		}),
	})
}

// resolveFilter checks the states of a filter, and replaces its node by the node's id.
func resolveFilter(ctx context.Context, c *client.Client, filter *client.InstanceFilter) (err error) {
	states := storedStates()
	for state := range strings.SplitSeq(filter.State, ",") {
		if filter.State != "" && !slices.Contains(states, state) {
			return terminal.Usage("%q is not a state; the states are %s", state, strings.Join(states, ", "))
		}
	}
	filter.Node, err = nodeID(ctx, c, filter.Node)
	return err
}

// findInstances lists instances, by default in order of tenants and names. Without a query it also
// works with controllers that cannot search.
func findInstances(ctx context.Context, c *client.Client, filter client.InstanceFilter, query client.Query) (items []api.Instance, err error) {
	if query == (client.Query{}) {
		items, err = c.Instances(ctx, filter)
		sorting.SortStable(items, nouns.ByName(nouns.Instances.Name))
		sorting.SortStable(items, func(a, b api.Instance) int { return cmp.Compare(a.Tenant, b.Tenant) })
	} else {
		if query.Sort, err = instanceSort(query.Sort); err != nil {
			return nil, err
		}
		var page api.List[api.Instance]
		page, err = c.SearchInstances(ctx, filter, query)
		items = page.Items
	}
	if err != nil && filter.Workload != "" {
		return nil, workloads.hint(ctx, c, filter.Workload, err)
	}
	return items, err
}

// instanceSort translates --sort for the API.
func instanceSort(column string) (string, error) {
	sort := strings.Replace(strings.ToLower(cmp.Or(column, "tenant")), "addresses", "address", 1)
	if !slices.Contains(api.InstanceSorts(), strings.TrimPrefix(sort, "-")) {
		return "", terminal.Usage("--sort: instances cannot be sorted by %q; use one of %s", column, strings.Join(api.InstanceSorts(), ", "))
	}
	return sort, nil
}

// storedStates are the states that a listed instance can be in.
func storedStates() []string {
	listed := slices.DeleteFunc(cluster.States(), func(s cluster.State) bool { return s == cluster.Gone })
	return lists.Map(listed, func(s cluster.State) string { return string(s) })
}

func (s *session) deleteInstance() *cli.Command {
	var all bool
	var filter client.InstanceFilter
	var words []string
	var wait waitFlags
	filters := append(instanceFilterFlags(&filter),
		&cli.StringFlag{Name: "workload", Destination: &filter.Workload, Usage: "only those of this `WORKLOAD`"},
		// If only the last value counted, a second --search would widen the deletion.
		terminal.Repeated(&cli.StringFlag{Name: "search", Usage: "only those that contain all of these `WORDS`; may be repeated"}, &words))
	allFlag := &cli.BoolFlag{Name: "all", Destination: &all, Usage: "delete all instances of the tenant that match the filters"}
	return &cli.Command{
		Name: "instance", Aliases: []string{"instances"}, ArgsUsage: "[INSTANCE…]", Usage: "Delete instances and their ephemeral volumes",
		Description:  "An instance that can write to another volume is stopped first, within its stop_grace.\nOthers are killed. So is a purged one, whose volumes then lose unflushed writes.",
		UsageText:    "  ciao delete instance web-1 web-2 --wait\n  ciao delete instance --all --label tier=front\n  ciao delete instance --all --state failed",
		BashComplete: s.completeAll(instances),
		Flags:        slices.Concat(wait.flags(), []cli.Flag{allFlag, s.purgeFlag()}, filters),
		Action: func(run *cli.Context) error {
			for _, flag := range filters {
				if name := flag.Names()[0]; run.IsSet(name) && !all {
					return terminal.Usage("--%s needs --all", name)
				}
			}
			return s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
				var deleting []api.Instance
				var count int
				var problem error
				switch {
				case all == (len(args) > 0):
					return terminal.Usage("name the instances to delete, or use --all")
				case all:
					count, deleting, problem = deleteMatching(ctx, c, filter, strings.Join(words, " "), wait.wait)
				default:
					deleting, problem = deleteNamed(ctx, c, args)
					count = len(deleting)
				}
				if _, err := wait.until(ctx, c, streams, "gone", deleting, client.Deleted); err != nil {
					return also(problem, err)
				}
				if problem == nil {
					fmt.Fprintf(streams.Err, "%s %s\n", display.Plural(count, "instance"), wait.word("deleted", "deleting"))
				}
				return problem
			})(run)
		},
	}
}

func deleteNamed(ctx context.Context, c *client.Client, names []string) ([]api.Instance, error) {
	if err := allThere(ctx, c, instances, names, (*client.Client).Instance); err != nil {
		return nil, err
	}
	return eachInstance(ctx, c, names, (*client.Client).DeleteInstance)
}

// deleteMatching returns the number of deleted instances and, for a caller that waits, those that
// are not gone yet. It lists them afterwards, because what matches can change at any time.
func deleteMatching(ctx context.Context, c *client.Client, filter client.InstanceFilter, search string, waits bool) (count int, left []api.Instance, err error) {
	if err := resolveFilter(ctx, c, &filter); err != nil {
		return 0, nil, err
	}
	count, err = c.DeleteMatchingInstances(ctx, filter, search)
	if err != nil && filter.Workload != "" {
		err = workloads.hint(ctx, c, filter.Workload, err)
	}
	if err != nil || !waits || count == 0 {
		return count, nil, err
	}
	filter.State = string(cluster.Deleting)
	left, err = findInstances(ctx, c, filter, client.Query{Search: search})
	return count, left, err
}
