package cli

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// psRow is a row of ps: an instance, with fields from its service.
type psRow struct {
	api.Instance
	Service string              `json:"service"` // in the Compose file
	Image   string              `json:"image"`
	Status  string              `json:"status"`
	Ports   []api.PublishedPort `json:"ports"`
}

// listFlags are -o, which Docker calls --format, and -q.
func (m *composer) listFlags(quiet *bool, what string) []cli.Flag {
	format := m.output.FormatFlag().(*cli.StringFlag)
	format.Aliases = append(format.Aliases, "format")
	return []cli.Flag{format, &cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Destination: quiet, Usage: "print only " + what}}
}

func (m *composer) ps() *cli.Command {
	var all, quiet, names bool
	return &cli.Command{
		Name: "ps", ArgsUsage: "[SERVICE…]", Usage: "List the project's instances", UsageText: "  ciao compose ps -a",
		Flags: append(m.listFlags(&quiet, "their ids"),
			&cli.BoolFlag{Name: "all", Aliases: []string{"a"}, Destination: &all, Usage: "include exited and stopped instances"},
			&cli.BoolFlag{Name: "services", Destination: &names, Usage: "print only the names of their services"}),
		Before:       func(*cli.Context) error { return m.output.Check() },
		BashComplete: m.completeServices,
		Action: m.inProject(func(_ context.Context, p *liveProject, args []string, streams terminal.Streams) error {
			selected, err := p.selected(args)
			if err != nil {
				return err
			}
			var rows []psRow
			for _, s := range selected {
				if len(s.WaitsFor) > 0 && len(p.instances[s.Name]) == 0 {
					notes(streams.Err)(composeName(s) + " is " + p.waitingFor(s.WaitsFor))
				}
				for _, i := range p.instances[s.Name] {
					if all || i.State != cluster.Exited && i.State != cluster.Stopped {
						rows = append(rows, psRow{i, composeName(s), s.Image, p.instanceStatus(i), slices.Concat([]api.PublishedPort{}, s.Ports, i.Ports)})
					}
				}
			}
			slices.SortFunc(rows, nouns.ByName(func(r psRow) string { return r.Name }))
			switch {
			case names:
				return printLines(streams, unique(namesOf(rows, func(r psRow) string { return r.Service })))
			case quiet:
				return printLines(streams, namesOf(rows, func(r psRow) string { return r.ID }))
			}
			return terminal.List(streams.Out, m.output, rows, terminal.Columns("name, service, image, status, age, ports", map[string]func(psRow) string{
				"name":  func(r psRow) string { return r.Name },
				"age":   func(r psRow) string { return nouns.Age(r.Created) },
				"ports": func(r psRow) string { return nouns.PublishedPorts(r.Ports) },
			}))
		}),
	}
}

func printLines(streams terminal.Streams, lines []string) error {
	for _, line := range lines {
		if _, err := fmt.Fprintln(streams.Out, terminal.Printable(line)); err != nil {
			return err
		}
	}
	return nil
}

// projectRow is a line of ls.
type projectRow struct {
	Name      string           `json:"name"`
	State     api.ServiceState `json:"state"`
	Services  int              `json:"services"`
	Directory string           `json:"directory"`
	Reason    string           `json:"reason"`
}

func (m *composer) ls() *cli.Command {
	var quiet bool
	return &cli.Command{
		Name: "ls", Usage: "List the tenant's Compose projects", UsageText: "  ciao compose ls",
		Flags:  append(m.listFlags(&quiet, "their names"), ignoredFlags("all a")...),
		Before: func(*cli.Context) error { return m.output.Check() },
		Action: m.user(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
			rows, err := listProjects(ctx, c)
			switch {
			case err != nil:
				return err
			case quiet:
				return printLines(streams, namesOf(rows, func(r projectRow) string { return r.Name }))
			}
			return terminal.List(streams.Out, m.output, rows, terminal.Columns[projectRow]("name, state, services, directory, reason", nil))
		}),
	}
}

func listProjects(ctx context.Context, c *client.Client) (rows []projectRow, err error) {
	if c, err = tenantClient(ctx, c); err != nil {
		return nil, err
	}
	all, err := nouns.Projects.List(c, ctx)
	for _, p := range all {
		if own := where(p.Services, isCompose); len(own) > 0 {
			rows = append(rows, projectRow{p.Name, p.State, len(own), own[0].Labels[directoryLabel], p.Reason})
		}
	}
	return rows, err
}

func (m *composer) logs() *cli.Command {
	var logs client.Logs
	flags := append(logFlags(&logs), ignoredFlags("no-color")...)
	return m.onServices("logs", "Print the logs of services, merged in order of time", flags, func(ctx context.Context, p *liveProject, selected []api.Service, streams terminal.Streams) error {
		var sources []target
		for _, s := range selected {
			sources = append(sources, target{service: &s})
		}
		return endOfLogs(logs, mergeLogs(ctx, p.client, sources, logs, streams))
	})
}

func indexFlag(into *int) cli.Flag {
	return &cli.IntFlag{Name: "index", Destination: into, DefaultText: "first running", Usage: "`NUMBER` of the service's instance"}
}

// member returns the service's instance with the given number. For 0 it prefers a running one.
func (p *liveProject) member(name string, index int) (api.Instance, error) {
	selected, err := p.selected([]string{name})
	if err != nil {
		return api.Instance{}, err
	}
	members := p.instances[selected[0].Name]
	at := slices.IndexFunc(members, func(i api.Instance) bool {
		return index == 0 && i.State == cluster.Active || i.Name == i.Service+"-"+strconv.Itoa(index)
	})
	switch {
	case at < 0 && index != 0:
		return api.Instance{}, reworded{cluster.ErrNotFound, fmt.Sprintf("service %s has no instance %d; `ciao compose ps -a` lists them", name, index)}
	case len(members) == 0:
		return api.Instance{}, conflict("service %s has no instance; see `ciao explain service %s`", name, selected[0].Name)
	}
	return members[max(at, 0)], nil
}

func (m *composer) exec() *cli.Command {
	var index int
	var plain bool
	var o execOptions
	return &cli.Command{
		Name: "exec", ArgsUsage: "SERVICE COMMAND…", Usage: "Run a command in a service, and exit with its exit code",
		UsageText:   "  ciao compose exec db psql -U postgres\n  ciao compose exec db psql -U postgres < dump.sql",
		Description: "It forwards standard input, and allocates a terminal if both input and output are terminals.",
		Flags: append(append(o.flags(), ignoredFlags("tty t")...), indexFlag(&index),
			&cli.BoolFlag{Name: "no-tty", Aliases: []string{"T", "no-TTY"}, Destination: &plain, Usage: "allocate no terminal"},
			&cli.BoolFlag{Name: "interactive", Aliases: []string{"i"}, Value: true, Destination: &o.input, Hidden: true}),
		BashComplete: m.completeServices,
		Action: m.inProject(func(ctx context.Context, p *liveProject, args []string, streams terminal.Streams) error {
			i, err := p.member(args[0], index)
			if err != nil {
				return err
			}
			if i.State != cluster.Active {
				return conflict("service %s is not running (%s); `ciao compose up %[1]s` starts it", args[0], p.instanceStatus(i))
			}
			_, keyboard := terminal.Keyboard(streams.In)
			o.tty = !plain && keyboard && terminal.Interactive(streams.Out)
			return runCommand(ctx, p.client, i.ID, args[1:], o, streams)
		}),
	}
}

// cp is ciao cp with the names of services.
func (m *composer) cp() *cli.Command {
	var index int
	var follow bool
	return &cli.Command{
		Name: "cp", ArgsUsage: "SOURCE DESTINATION", Usage: "Copy files to or from a service's instance",
		UsageText:   "  ciao compose cp db:/tmp/dump.sql .",
		Description: "One of the two is SERVICE:PATH. See `ciao cp --help`.",
		Flags:       []cli.Flag{indexFlag(&index), followLinkFlag(&follow)},
		Action: m.inProject(func(ctx context.Context, p *liveProject, args []string, streams terminal.Streams) error {
			for n, arg := range args {
				if name, path := splitRemote(arg, runtime.GOOS); name != "" {
					i, err := p.member(name, index)
					if err != nil {
						return err
					}
					args[n] = i.Name + ":" + path
				}
			}
			return copyFiles(ctx, p.client, args, follow, streams)
		}),
	}
}

// ports returns a service's published ports, followed by those assigned to its instances.
func (p *liveProject) ports(s api.Service) []api.PublishedPort {
	all := slices.Clone(s.Ports)
	for _, i := range p.instances[s.Name] {
		all = append(all, i.Ports...)
	}
	return all
}

func (m *composer) port() *cli.Command {
	var protocol string
	return &cli.Command{
		Name: "port", ArgsUsage: "SERVICE PORT", Usage: "Print the address at which a service's port is published",
		UsageText:    `  curl "$(ciao compose port web 80)"`,
		Flags:        []cli.Flag{&cli.StringFlag{Name: "protocol", Value: "tcp", Destination: &protocol, Usage: "`PROTOCOL`: tcp or udp"}},
		BashComplete: m.completeServices,
		Action: m.inProject(func(_ context.Context, p *liveProject, args []string, streams terminal.Streams) error {
			selected, err := p.selected(args[:1])
			if err != nil {
				return err
			}
			ports := p.ports(selected[0])
			for _, port := range ports {
				if strconv.Itoa(port.Port) == args[1] && string(port.Protocol) == protocol {
					return printLines(streams, []string{net.JoinHostPort(port.Host, strconv.Itoa(port.Published))})
				}
			}
			return reworded{cluster.ErrNotFound, fmt.Sprintf("service %s does not publish port %s/%s; it publishes %s", args[0], args[1], protocol, cmp.Or(nouns.PublishedPorts(ports), "none"))}
		}),
	}
}
