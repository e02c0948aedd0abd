package cli

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/internal/listwatch"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// entries lists every noun, in the order of the help, with the commands that are written for it.
// The noun itself provides list, show and delete, unless they are replaced here.
func entries() []entry {
	return []entry{
		{instances, verbs{"create": (*session).createInstance, "update": (*session).updateInstance,
			"list": withDeleted(deletedOf("instance"), (*session).listInstances), "delete": (*session).deleteInstance}},
		{services, verbs{"create": (*session).createService, "update": (*session).updateService, "delete": (*session).deleteService}},
		{routes, nil},
		{domains, verbs{"create": (*session).createDomain, "delete": (*session).deleteDomain}},
		{jobs, verbs{"create": (*session).createJob, "update": (*session).updateJob, "show": (*session).showJob}},
		{projects, nil},
		{sources, nil},
		{workloads, verbs{"create": (*session).createWorkload}},
		{images, verbs{"create": (*session).createImage, "update": (*session).updateImage}},
		{volumes, verbs{"create": (*session).createVolume, "update": (*session).updateVolume, "attach": (*session).attachVolume, "detach": (*session).detachVolume,
			"list": withDeleted(deletedOf("volume"), volumes.listCommand), "delete": (*session).deleteVolume}},
		{grants, verbs{"create": (*session).createGrant, "update": (*session).updateGrant}},
		{deletions, nil},
		{snapshots, verbs{"create": (*session).createSnapshot}},
		{restores, nil},
		{moves, nil},
		{secrets, verbs{"create": (*session).createSecret, "update": (*session).updateSecret}},
		{repositories, verbs{"create": (*session).createRepository, "update": (*session).updateRepository, "delete": (*session).deleteRepository}},
		{backups, verbs{"show": (*session).showBackup, "list": withDeleted(deletedBackups, backups.listCommand), "delete": (*session).deleteBackup}},
		{deletedBackups, nil},
		{channels, verbs{"create": (*session).createChannel, "update": (*session).updateChannel}},
		{registryLogins, verbs{"create": (*session).createRegistryLogin}},
		{sshKeys, verbs{"create": (*session).createSSHKey}},
		{nodes, verbs{"list": (*session).listNodes}},
		{controllers, nil},
		{tenants, verbs{"create": (*session).createTenant, "update": (*session).updateTenant}},
		{cncis, nil},
		{pools, verbs{"create": (*session).createPool}},
		{externalIPs, verbs{"create": (*session).createExternalIP, "attach": (*session).attachExternalIP, "detach": (*session).detachExternalIP}},
		{securityGroups, verbs{"attach": (*session).attachSecurityGroup, "detach": (*session).detachSecurityGroup}},
		{tokens, verbs{"create": (*session).createToken}},
		{users, verbs{"create": (*session).createUser, "update": (*session).updateUser}},
		{apiKeys, verbs{"create": (*session).createAPIKey}},
		{certificates, verbs{"create": (*session).createCertificate, "list": (*session).listCertificates}},
	}
}

type entry struct {
	*noun
	own verbs
}

type verbs map[string]func(*session) *cli.Command

// subcommands returns the verb's command for each noun that has one, followed by others.
func (s *session) subcommands(verb string, others ...*cli.Command) (commands []*cli.Command) {
	for _, n := range entries() {
		if own := n.own[verb]; own != nil {
			commands = append(commands, own(s))
		} else if standard := n.command(s, verb); standard != nil {
			commands = append(commands, standard)
		}
	}
	commands = append(commands, others...)
	for _, command := range commands {
		for _, line := range sharedLines {
			if line.verb == verb && slices.Contains(strings.Fields(line.nouns), command.Name) {
				command.Category = line.text
			}
		}
	}
	return commands
}

// sharedLines put several nouns on one line, so that their verb's help fits on a screen.
var sharedLines = []struct{ verb, nouns, text string }{
	{"list", "services revisions", "List services, or the revisions of one"},
	{"list", "routes domains", "List the routes of services, or the domains for them"},
	{"list", "projects sources", "List projects, or those whose files are stored"},
	{"list", "deletions snapshots restores moves", "List deleted data, snapshots, or recent restores or moves"},
	{"list", "secrets logins ssh-keys", "List secrets or logins, without values, or SSH keys"},
	{"list", "repositories backups deleted-backups", "List backups, or their repositories"},
	{"list", "volumes grants files", "List volumes, grants, or the files in a snapshot or backup"},
	{"list", "nodes controllers", "List the nodes, or the controllers (operator)"},
	{"list", "pools external-ips", "List the pools of external IPs, or the tenant's addresses"},
	{"list", "users api-keys", "List users and their roles, or API keys (owner)"},
	{"list", "tokens certificates", "List join tokens, or the certificates of users (operator)"},
	{"list", "channels events audit", "List channels, events, or the audit log (owner)"},
	{"show", "route domain ingress", "Show details of routes, domains or the ingress"},
	{"show", "volume grant", "Show details of volumes, or of granted directories and devices"},
	{"show", "node controller", "Show details of nodes or controllers"},
	{"show", "pool external-ip", "Show details of pools or external IPs"},
	{"show", "user api-key", "Show details of users or API keys"},
	{"show", "deletion snapshot restore move", "Show details of deleted data, snapshots, restores or moves"},
	{"show", "project source", "Show details of projects, or of their stored files"},
	{"show", "secret channel login", "Show details of secrets, channels or registry logins"},
	{"show", "repository backup deleted-backup", "Show repositories, or backups and how restic reads them"},
	{"delete", "secret source", "Delete secrets that nothing uses, or the stored files of projects"},
	{"delete", "backup deleted-backup", "Delete backups, or erase deleted ones now"},
	{"delete", "channel login ssh-key", "Delete channels, registry logins or SSH keys; no instance is affected"},
	{"delete", "user api-key", "Delete users with all their credentials, or revoke API keys (owner)"},
	{"delete", "workload image", "Delete workloads or images that nothing uses"},
	{"delete", "deletion snapshot", "Erase deleted data or snapshots; this cannot be undone"},
}

// A namer supplies the values of an argument, for completion and hints.
type namer interface {
	names(context.Context, *client.Client) ([]string, error)
	asOperator() bool // names are read with the operator's certificate if there is one
}

// An identifier is a namer that also supplies ids.
type identifier interface {
	ids(context.Context, *client.Client) ([]string, error)
}

// noun adds the help texts to a declaration of package nouns. Its list, show and delete commands,
// the completion of its names and the hints in not-found errors all follow from this.
type noun struct {
	*nouns.Any // set by declare

	argument  string // in usage lines; the default is the singular in capitals
	example   string // of a name, for the help
	operator  bool   // read with the operator's certificate if there is one
	forOwners bool   // see session.owner

	listUsage        string
	removeUsage      string
	removeAsOperator bool

	survival func(any) client.SurvivalFilter // if set, show says what the death of a node would cost
}

// declare completes a noun.
func declare[T any](declared nouns.Noun[T], n noun) *noun {
	n.Any = nouns.Erase(declared)
	return &n
}

type column[T any] = terminal.Column[T]

// columnsOf returns the columns of a noun's list.
func columnsOf[T any](n nouns.Noun[T]) []column[T] { return terminal.Columns(n.Columns, n.Values) }

// detailsOf returns the fields that are shown of one item of a noun.
func detailsOf[T any](n nouns.Noun[T]) []column[T] {
	return terminal.ConvertColumns[T](nouns.Erase(n).DetailColumns())
}

func (n *noun) asOperator() bool { return n.operator }

// connected returns the action of a standard command, with the certificate that the noun takes.
func (n *noun) connected(s *session, do action) cli.ActionFunc {
	if n.forOwners {
		return s.owner(do)
	}
	return s.as(n.operator, do)
}

func (n *noun) names(ctx context.Context, c *client.Client) ([]string, error) {
	items, err := n.List(c, ctx)
	return lists.Map(items, n.Name), err
}

// ids returns nothing for a noun that shows none.
func (n *noun) ids(ctx context.Context, c *client.Client) ([]string, error) {
	id := terminal.Choose(n.DetailColumns(), "id")
	if len(id) == 0 {
		return nil, nil
	}
	items, err := n.List(c, ctx)
	return lists.Map(items, id[0].Value), err
}

func (n *noun) hint(ctx context.Context, c *client.Client, ref string, err error) error {
	return hintNotFound(ctx, c, n, ref, err)
}

// command returns the standard command of a verb, or nil.
func (n *noun) command(s *session, verb string) *cli.Command {
	switch {
	case verb == "list":
		return n.listCommand(s)
	case verb == "show":
		return n.showCommand(s)
	case verb == "delete" && n.Remove != nil:
		return n.deleteCommand(s)
	}
	return nil
}

func (n *noun) listCommand(s *session) *cli.Command {
	return n.listOf(s, func(ctx context.Context, c *client.Client, _ []string, _ terminal.Streams) ([]any, error) {
		return n.List(c, ctx)
	})
}

// listOf returns a list command that searches, sorts and pages the items from source.
func (n *noun) listOf(s *session, source work[[]any], flags ...cli.Flag) *cli.Command {
	var query client.Query
	var watch bool
	if listwatch.Types(n.Any) != nil {
		flags = append(flags, listwatch.Flag(&watch))
	}
	return s.output.For(&cli.Command{
		Name:      n.Plural,
		Aliases:   []string{n.Singular()},
		Usage:     n.listUsage,
		UsageText: "  ciao list " + n.Plural,
		Flags:     append(flags, queryFlags(&query)...),
		Action: func(run *cli.Context) error {
			if _, _, err := n.SortColumn(query.Sort); err != nil {
				return terminal.Usage("--sort: %w", err)
			}
			return n.connected(s, func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
				if watch {
					return n.printer(s, streams, n.ListColumns()).Watch(ctx, c, func() ([]any, error) {
						items, err := source(ctx, c, args, streams)
						if err == nil {
							streams.Err = io.Discard // its warnings would repeat
							items, _, err = n.Select(ctx, c, items, query)
						}
						return items, err
					})
				}
				items, err := source(ctx, c, args, streams)
				if err != nil {
					return err
				}
				columns := n.withTenant(n.ColumnsFor(items), items)
				if items, _, err = n.Select(ctx, c, items, query); err != nil {
					return err
				}
				return terminal.List(streams.Out, s.output, items, columns)
			})(run)
		},
	})
}

func (n *noun) printer(s *session, streams terminal.Streams, columns []column[any]) *listwatch.Printer {
	choose := func(items []any) []column[any] { return n.withTenant(columns, items) }
	return &listwatch.Printer{Noun: n.Any, Output: s.output, Streams: streams, Columns: choose}
}

// queryFlags returns the flags that search, sort and page a list.
func queryFlags(query *client.Query) []cli.Flag {
	count := func(name, usage string, into *int) cli.Flag {
		return &cli.IntFlag{Name: name, Usage: usage, Destination: into, Action: func(_ *cli.Context, n int) error {
			if n < 0 {
				return terminal.Usage("--%s must not be negative", name)
			}
			return nil
		}}
	}
	return []cli.Flag{
		&cli.StringFlag{Name: "search", Destination: &query.Search, Usage: "only those that contain all of these `WORDS`"},
		&cli.StringFlag{Name: "sort", Destination: &query.Sort, Usage: "sort by this `COLUMN`; -COLUMN reverses the order"},
		count("limit", "list at most this `NUMBER`; 0 lists all", &query.Limit),
		count("offset", "skip this `NUMBER` at the start", &query.Offset),
	}
}

// withTenant adds the TENANT column if the items belong to several tenants.
func (n *noun) withTenant(columns []column[any], items []any) []column[any] {
	if n.Tenant != nil && slices.ContainsFunc(items, func(item any) bool { return n.Tenant(item) != n.Tenant(items[0]) }) {
		return append([]column[any]{{Title: "tenant", Value: n.Tenant}}, columns...)
	}
	return columns
}

// pluralInProse turns a noun of the command line, such as ssh-keys, into its English spelling.
var pluralInProse = strings.NewReplacer("api-", "API ", "ssh-", "SSH ", "-ips", " IPs", "security-", "security ", "deleted-", "deleted ", "cncis", "CNCIs", "logins", "registry logins")

func (n *noun) showCommand(s *session) *cli.Command {
	columns := n.DetailColumns()
	usage := "Show details of " + pluralInProse.Replace(n.Plural)
	return s.output.For(n.withNames(s, "show", usage, n.connected(s, func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
		items, problem := found(ctx, c, n, args, n.Get)
		if len(items) == 0 {
			return problem
		}
		if err := terminal.ShowAll(streams.Out, s.output, items, columns); err != nil {
			return also(err, problem)
		}
		return also(n.showSurvival(ctx, s, c, streams.Out, items), problem)
	})))
}

func (n *noun) deleteCommand(s *session) *cli.Command {
	if n.removeAsOperator {
		n = new(*n)
		n.operator, n.forOwners = true, false
	}
	return n.withNames(s, "delete", n.removeUsage, n.connected(s, func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) error {
		if err := allThere(ctx, c, n, args, n.Get); err != nil {
			return err
		}
		_, problem := found(ctx, c, n, args, func(c *client.Client, ctx context.Context, name string) (struct{}, error) {
			return struct{}{}, n.Remove(c, ctx, name)
		})
		return problem
	}))
}

// withNames returns a command whose arguments are one or more names or ids.
func (n *noun) withNames(s *session, verb, usage string, action cli.ActionFunc) *cli.Command {
	return &cli.Command{
		Name:         n.Singular(),
		Aliases:      []string{n.Plural},
		ArgsUsage:    cmp.Or(n.argument, strings.ToUpper(n.Singular())) + "…",
		Usage:        usage,
		UsageText:    "  ciao " + verb + " " + n.Singular() + " " + n.example,
		BashComplete: s.completeAll(n),
		Action:       action,
	}
}
