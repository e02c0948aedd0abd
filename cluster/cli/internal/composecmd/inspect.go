package composecmd

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// psRow is a row of ps: an instance, with fields from its service.
type psRow struct {
	api.Instance
	Service string              `json:"service"` // in the Compose file
	Image   string              `json:"image"`
	Status  string              `json:"status"`
	Ports   []api.PublishedPort `json:"ports"`
	Routes  []cluster.Route     `json:"routes,omitempty"`
}

// listFlags are -o, which Docker calls --format, and -q.
func (m *composer) listFlags(quiet *bool, what string) []cli.Flag {
	format := m.Output.FormatFlag().(*cli.StringFlag)
	format.Aliases = append(format.Aliases, "format")
	return []cli.Flag{format, &cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Destination: quiet, Usage: "print only " + what}}
}

func (m *composer) ps() *cli.Command {
	var all, quiet, names, whole bool
	var statuses []string
	var filter string
	return &cli.Command{
		Name: "ps", ArgsUsage: "[SERVICE…]", Usage: "List the project's instances", UsageText: "  ciao compose ps -a",
		Flags: append(m.listFlags(&quiet, "their ids"),
			&cli.BoolFlag{Name: "all", Aliases: []string{"a"}, Destination: &all, Usage: "include exited and stopped instances"},
			terminal.Repeated(&cli.StringFlag{Name: "status", Usage: "only this `STATUS` of Docker's, such as running or exited"}, &statuses),
			&cli.StringFlag{Name: "filter", Destination: &filter, Usage: "`status=STATUS`, the same as --status"},
			&cli.BoolFlag{Name: "no-trunc", Destination: &whole, Hidden: true},
			&cli.BoolFlag{Name: "services", Destination: &names, Usage: "print only the names of their services"}),
		Before: func(*cli.Context) error {
			if status, found := strings.CutPrefix(filter, "status="); found {
				statuses = append(statuses, status)
			} else if filter != "" {
				return terminal.Usage("--filter %q: write status=STATUS", filter)
			}
			for _, status := range statuses {
				if known := "created restarting running removing paused exited dead"; !slices.Contains(strings.Fields(known), status) {
					return terminal.Usage("%q is not a status; use one of: %s", status, known)
				}
			}
			return m.Output.Check()
		},
		BashComplete: m.completeServices,
		Action: m.inProject(func(_ context.Context, p *project.Project, args []string, streams terminal.Streams) error {
			selected, err := p.Select(args)
			if err != nil {
				return err
			}
			var rows []psRow
			for _, s := range selected {
				if len(s.WaitsFor) > 0 && len(p.Instances[s.Name]) == 0 {
					display.Note(streams.Err, nouns.LocalName(s)+" is "+p.WaitingFor(s.WaitsFor))
				}
				for _, i := range p.Instances[s.Name] {
					listed := all || i.State != cluster.Exited && i.State != cluster.Stopped
					if len(statuses) == 0 && listed || slices.Contains(statuses, project.DockerStatus(i)) {
						rows = append(rows, psRow{i, nouns.LocalName(s), s.Image, p.InstanceStatus(i), slices.Concat([]api.PublishedPort{}, s.Ports, i.Ports), s.Routes})
					}
				}
			}
			sorting.Sort(rows, nouns.ByName(func(r psRow) string { return r.Name }))
			switch {
			case names:
				return printLines(streams, terminal.Unique(lists.Map(rows, func(r psRow) string { return r.Service })))
			case quiet:
				return printLines(streams, lists.Map(rows, func(r psRow) string { return r.ID }))
			case whole:
				streams.Out = notTerminal{streams.Out}
			}
			return terminal.List(streams.Out, *m.Output, rows, terminal.Columns("name, service, image, status, age, ports", map[string]func(psRow) string{
				"name":  func(r psRow) string { return r.Name },
				"age":   func(r psRow) string { return nouns.Age(r.Created) },
				"ports": func(r psRow) string { return nouns.Endpoints(r.Routes, r.Ports) },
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

// imageRow is a row of images.
type imageRow struct {
	Instance string `json:"instance"`
	Service  string `json:"service"` // in the Compose file
	Image    string `json:"image"`
	ID       string `json:"id"` // empty if the instance has no container, or its node does not answer
}

func (m *composer) images() *cli.Command {
	var quiet bool
	return &cli.Command{
		Name: "images", ArgsUsage: "[SERVICE…]", Usage: "List the images of the project's instances", UsageText: "  ciao compose images",
		Flags:        m.listFlags(&quiet, "their ids"),
		Before:       func(*cli.Context) error { return m.Output.Check() },
		BashComplete: m.completeServices,
		Action: m.inProject(func(ctx context.Context, p *project.Project, args []string, streams terminal.Streams) error {
			selected, err := p.Select(args)
			if err != nil {
				return err
			}
			var rows []imageRow
			for _, s := range selected {
				for _, i := range p.Instances[s.Name] {
					row := imageRow{Instance: i.Name, Service: nouns.LocalName(s), Image: s.Image}
					if digests, err := p.Client.ImageDigests(ctx, i.ID); len(digests) > 0 {
						row.ID = digests[0]
					} else if ctx.Err() != nil {
						return ctx.Err()
					} else if err != nil {
						display.Warn(streams.Err, fmt.Sprintf("the image id of %s is unknown: %v", i.Name, err))
					}
					rows = append(rows, row)
				}
			}
			sorting.Sort(rows, nouns.ByName(func(r imageRow) string { return r.Instance }))
			if quiet {
				ids := terminal.Unique(lists.Map(rows, func(r imageRow) string { return strings.TrimPrefix(r.ID, "sha256:") }))
				return printLines(streams, lists.Filter(ids, func(id string) bool { return id != "" }))
			}
			return terminal.List(streams.Out, *m.Output, rows, terminal.Columns("instance, service, image, id", map[string]func(imageRow) string{
				"id": func(r imageRow) string { return fmt.Sprintf("%.12s", strings.TrimPrefix(r.ID, "sha256:")) },
			}))
		}),
	}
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
	var names *regexp.Regexp
	filter := &cli.StringFlag{Name: "filter", Usage: "only projects that match `name=REGEXP`", Action: func(_ *cli.Context, text string) (err error) {
		pattern, found := strings.CutPrefix(text, "name=")
		if names, err = regexp.Compile(pattern); err != nil || !found {
			return terminal.Usage("--filter %q: write name=REGEXP, such as name=shop", text)
		}
		return nil
	}}
	return &cli.Command{
		Name: "ls", Usage: "List the tenant's Compose projects", UsageText: "  ciao compose ls",
		Flags:  append(m.listFlags(&quiet, "their names"), filter),
		Before: func(*cli.Context) error { return m.Output.Check() },
		Action: m.Connected(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
			rows, err := listProjects(ctx, c)
			rows = lists.Filter(rows, func(r projectRow) bool { return names == nil || names.MatchString(r.Name) })
			switch {
			case err != nil:
				return err
			case quiet:
				return printLines(streams, lists.Map(rows, func(r projectRow) string { return r.Name }))
			}
			return terminal.List(streams.Out, *m.Output, rows, terminal.Columns[projectRow]("name, state, services, directory, reason", nil))
		}),
	}
}

func listProjects(ctx context.Context, c *client.Client) (rows []projectRow, err error) {
	if c, err = tenantClient(ctx, c); err != nil {
		return nil, err
	}
	all, err := nouns.Projects.List(c, ctx)
	for _, p := range all {
		if own := lists.Filter(p.Services, project.IsCompose); len(own) > 0 {
			rows = append(rows, projectRow{p.Name, p.State, len(own), own[0].Labels[cluster.ComposeDirectoryLabel], p.Reason})
		}
	}
	return rows, err
}

func (m *composer) port() *cli.Command {
	var protocol string
	var index int
	return &cli.Command{
		Name: "port", ArgsUsage: "SERVICE PORT", Usage: "Print the address at which a service's port is published",
		UsageText: `  curl "$(ciao compose port web 80)"`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "protocol", Value: "tcp", Destination: &protocol, Usage: "`PROTOCOL`: tcp or udp"},
			indexFlag(&index),
		},
		BashComplete: m.completeServices,
		Action: m.inProject(func(_ context.Context, p *project.Project, args []string, streams terminal.Streams) error {
			selected, err := p.Select(args[:1])
			if err != nil {
				return err
			}
			ports := p.Ports(selected[0])
			if index != 0 {
				i, err := p.Member(args[0], index)
				if err != nil {
					return err
				}
				ports = slices.Concat(selected[0].Ports, i.Ports)
			}
			for _, port := range ports {
				if strconv.Itoa(port.Port) == args[1] && string(port.Protocol) == protocol {
					return printLines(streams, []string{net.JoinHostPort(port.Host, strconv.Itoa(port.Published))})
				}
			}
			return exit.Reword(cluster.ErrNotFound, fmt.Sprintf("service %s does not publish port %s/%s; it publishes %s", args[0], args[1], protocol, cmp.Or(nouns.PublishedPorts(ports), "none")))
		}),
	}
}
