package composecmd

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (m *composer) wait() *cli.Command {
	return &cli.Command{
		Name: "wait", ArgsUsage: "SERVICE…", Usage: "Wait until services have exited, and exit with their exit code",
		UsageText: "  ciao compose wait tests",
		Description: `With several instances, the highest code counts. An instance that was stopped, deleted or could not
start counts as 1. An instance that its restart policy starts again has not exited.`,
		BashComplete: m.completeServices,
		Action: m.inProject(func(ctx context.Context, p *project.Project, args []string, streams terminal.Streams) error {
			selected, err := p.Select(args)
			if err != nil {
				return err
			}
			var members []api.Instance
			for _, s := range selected {
				if _, err := p.Member(nouns.LocalName(s), 0); err != nil { // it has no instance
					return err
				}
				members = append(members, p.Instances[s.Name]...)
			}
			if members, err = p.Client.Wait(ctx, members, client.Inactive, nil); err != nil {
				return err
			}
			highest := 0
			for _, i := range members {
				code, result := 1, "has ended without an exit code"
				if i.State == cluster.Exited && i.ExitCode != nil {
					code, result = *i.ExitCode, fmt.Sprintf("exited with code %d", *i.ExitCode)
				}
				display.Tell(streams.Out, "%s %s", i.Name, result)
				highest = max(highest, code)
			}
			if highest != 0 {
				return terminal.Silent(exit.Status(highest))
			}
			return nil
		}),
	}
}
