package cli

import (
	"context"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var grants = declare(nouns.Grants, noun{
	example:          "media",
	listUsage:        "List the directories and devices of nodes that the tenant may use",
	removeUsage:      "Delete grants that nothing uses; their files stay (operator)",
	removeAsOperator: true,
	forOwners:        true,
})

func sharedGrantFlag(into *bool) cli.Flag {
	return &cli.BoolFlag{Name: "shared", Destination: into, Usage: "allow it to overlap the grants of other tenants"}
}

// changingGrant returns an action that shows a changed grant, and prints its warnings separately.
func (s *session) changingGrant(change func(ctx context.Context, c *client.Client, name string) (api.Grant, error)) cli.ActionFunc {
	columns := slices.DeleteFunc(detailsOf(nouns.Grants), func(c column[api.Grant]) bool { return c.Title == "warnings" })
	return shown(s, operator, columns, func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (api.Grant, error) {
		g, err := change(ctx, c, args[0])
		display.Warn(streams.Err, nouns.GrantWarnings(g)...)
		return g, grants.hint(ctx, c, "", err)
	})
}

func (s *session) createGrant() *cli.Command {
	var request api.CreateGrant
	return s.output.For(&cli.Command{
		Name: "grant", ArgsUsage: "NAME", Usage: "Let a tenant use a directory or a device of nodes (operator)",
		UsageText: `  ciao create grant media --tenant blue --node nas --directory /mnt/media
  ciao create grant video --tenant blue --node nas --device /dev/dri
  ciao create grant gpu --tenant blue --node big --device nvidia.com/gpu=0`,
		Flags: []cli.Flag{
			terminal.Repeated(&cli.StringFlag{Name: "node", Usage: "`NODE` that has it; repeat it for nodes with the same files or device"}, &request.Nodes),
			&cli.StringFlag{Name: "directory", Destination: &request.Directory, Usage: "absolute `PATH` of a directory on the nodes"},
			&cli.BoolFlag{Name: "writable", Destination: &request.Writable, Usage: "let containers change the directory"},
			&cli.BoolFlag{Name: "relative", Destination: &request.Relative, Usage: "also mount the relative paths of Compose files from it"},
			&cli.StringFlag{Name: "device", Destination: &request.Device, Usage: "character `DEVICE`, directory below /dev, or CDI name"},
			sharedGrantFlag(&request.Shared),
		},
		Action: s.changingGrant(func(ctx context.Context, c *client.Client, name string) (api.Grant, error) {
			if len(request.Nodes) == 0 || (request.Directory == "") == (request.Device == "") {
				return api.Grant{}, terminal.Usage("give --node, and either --directory or --device")
			}
			request.Name, request.Directory, request.Device = name, nouns.HostPath(request.Directory), nouns.HostPath(request.Device)
			return c.CreateGrant(ctx, request)
		}),
	})
}

func (s *session) updateGrant() *cli.Command {
	var request api.UpdateGrant
	return s.output.For(&cli.Command{
		Name: "grant", ArgsUsage: "GRANT", Usage: "Add nodes to a grant, or remove some (operator)",
		UsageText:    "  ciao update grant media --tenant blue --add-node nas2",
		Description:  "A node that is added again repeats its check, and records the directory's present mount point.",
		BashComplete: s.complete(ofOperator{grants}),
		Flags: []cli.Flag{
			terminal.Repeated(&cli.StringFlag{Name: "add-node", Usage: "add a `NODE` with the same files or device; repeatable"}, &request.AddNodes),
			terminal.Repeated(&cli.StringFlag{Name: "remove-node", Usage: "remove a `NODE` on which nothing uses it; repeatable"}, &request.RemoveNodes),
			&cli.BoolFlag{Name: "force", Usage: "accept that the directory is no longer on its recorded disk", Destination: &request.Force},
			sharedGrantFlag(&request.Shared),
		},
		Action: s.changingGrant(func(ctx context.Context, c *client.Client, name string) (api.Grant, error) {
			if len(request.AddNodes)+len(request.RemoveNodes) == 0 {
				return api.Grant{}, terminal.Usage("give --add-node or --remove-node")
			}
			return c.UpdateGrant(ctx, name, request)
		}),
	})
}
