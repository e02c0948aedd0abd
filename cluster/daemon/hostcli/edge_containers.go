//go:build linux && !clientonly

package hostcli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var containerColumns = terminal.Columns("name, state, member, ports, image, age, id, volumes, reason", map[string]func(edgeapi.Status) string{
	"age": func(c edgeapi.Status) string { return nouns.Age(c.Created) },
	"member": func(c edgeapi.Status) string {
		if !c.Member.IsValid() {
			return ""
		}
		return c.Member.String()
	},
	"ports": func(c edgeapi.Status) string {
		return strings.Join(namesOf(c.Ports, func(p edgeapi.PublishedPort) string {
			return fmt.Sprint(p.Published, ":", p.Port, protocolSuffix(p.Protocol))
		}), ",")
	},
})

func protocolSuffix(p cluster.Protocol) string {
	if p == cluster.UDP {
		return "/udp"
	}
	return ""
}

func (e *edgeCommands) list(name string, aliases ...string) *cli.Command {
	return e.output.For(&cli.Command{
		Name:      name,
		Aliases:   aliases,
		Usage:     "List the containers that this member asked for",
		UsageText: "  sudo ciao edge list\n  sudo ciao edge list -f '{{.name}} {{.member}}'",
		Action: e.connected(func(run *cli.Context, daemon *edge.Client) error {
			containers, err := daemon.List(run.Context)
			if err != nil {
				return err
			}
			columns := containerColumns
			if !e.output.Wide {
				columns = terminal.Choose(columns, "name", "state", "member", "ports", "image", "age", "reason")
			}
			return terminal.List(run.App.Writer, *e.output, containers, columns)
		}),
	})
}

func (e *edgeCommands) logs() *cli.Command {
	var options edgeapi.LogOptions
	return &cli.Command{
		Name:      "logs",
		ArgsUsage: "CONTAINER",
		Usage:     "Print the log of a container",
		UsageText: "  sudo ciao edge logs web --tail 20",
		BashComplete: func(run *cli.Context) {
			if run.NArg() == 0 {
				e.completeContainers(run)
			}
		},
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Destination: &options.Follow, Usage: "keep printing new output until it exits, or until Ctrl-C"},
			&cli.IntFlag{Name: "tail", Aliases: []string{"n"}, Value: -1, Destination: &options.Tail, Usage: "only the last `LINES`, or all"},
		},
		Action: e.connected(func(run *cli.Context, daemon *edge.Client) error {
			err := byNameOrID(run.Context, daemon, run.Args().First(), func(name string) error {
				return daemon.Logs(run.Context, name, options, run.App.Writer)
			})
			if options.Follow && errors.Is(err, context.Canceled) {
				return terminal.Silent(err) // Ctrl-C is how it ends
			}
			return err
		}),
	}
}

func (e *edgeCommands) stop() *cli.Command {
	var request edgeapi.StopRequest
	return &cli.Command{
		Name:      "stop",
		ArgsUsage: "CONTAINER…",
		Usage:     "Stop containers and delete them, with their files and logs",
		UsageText: "  sudo ciao edge stop web worker",
		Description: `A container whose image declares a VOLUME is left as it is unless you pass --discard-data.
If a host does not answer, the command fails, and the member keeps asking in the background.`,
		BashComplete: e.completeContainers,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "discard-data", Destination: &request.DiscardData, Usage: "also delete the data in VOLUME directories"},
			&cli.BoolFlag{Name: "force", Destination: &request.Force, Usage: "free the name even if the host does not answer"},
		},
		Action: e.connected(func(run *cli.Context, daemon *edge.Client) (problem error) {
			refs := terminal.Unique(run.Args().Slice())
			if len(refs) > 1 { // a typo must not leave half of the work done
				names, err := containerNames(run.Context, daemon, refs)
				if err != nil {
					return fmt.Errorf("nothing was stopped: %w", err)
				}
				refs = terminal.Unique(names)
			}
			for _, ref := range refs {
				problem = terminal.Also(problem, byNameOrID(run.Context, daemon, ref, func(name string) error {
					request.Name = name
					err := daemon.Stop(run.Context, request)
					if err == nil {
						_, err = fmt.Fprintln(run.App.Writer, terminal.Printable(name))
					}
					return err
				}))
				if run.Context.Err() != nil {
					break
				}
			}
			return problem
		}),
	}
}

// byNameOrID calls do with a container's name. It tries ref as a name first, because a list waits
// for all hosts.
func byNameOrID(ctx context.Context, daemon *edge.Client, ref string, do func(name string) error) error {
	err := do(ref)
	if !errors.Is(err, cluster.ErrNotFound) {
		return err
	}
	names, unknown := containerNames(ctx, daemon, []string{ref})
	switch {
	case unknown != nil:
		return unknown
	case names[0] == ref:
		return err
	}
	return do(names[0])
}

// containerNames resolves names and ids.
func containerNames(ctx context.Context, daemon *edge.Client, refs []string) (names []string, problem error) {
	containers, err := daemon.List(ctx)
	if err != nil {
		return nil, err
	}
	known := namesOf(containers, func(c edgeapi.Status) string { return c.Name })
	for _, ref := range refs {
		at := slices.Index(known, ref)
		if at < 0 && ref != "" {
			at = slices.IndexFunc(containers, func(c edgeapi.Status) bool { return c.ID == ref })
		}
		if at >= 0 {
			names = append(names, known[at])
			continue
		}
		hint := "`ciao edge list` shows those that it asked for"
		if near := terminal.Nearest(ref, known); len(near) > 0 {
			hint = "did you mean " + strings.Join(near, " or ") + "?"
		}
		problem = terminal.Also(problem, edgeapi.Errorf(cluster.ErrNotFound, "this member has no container %s; %s", terminal.Quote(ref), hint))
	}
	return names, problem
}
