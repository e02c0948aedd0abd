package cli

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var securityGroups = declare(nouns.SecurityGroups, noun{
	argument:    "GROUP",
	example:     "db",
	listUsage:   "List security groups, which `ciao apply` creates",
	removeUsage: "Delete security groups that nothing uses",
})

func (s *session) attachSecurityGroup() *cli.Command {
	return s.memberCommand("attach", "Add an instance to a security group", (*client.Client).AttachSecurityGroup)
}

func (s *session) detachSecurityGroup() *cli.Command {
	return s.memberCommand("detach", "Remove an instance from a security group", (*client.Client).DetachSecurityGroup)
}

func (s *session) memberCommand(verb, usage string, change func(*client.Client, context.Context, string, string) (api.Instance, error)) *cli.Command {
	return s.output.For(&cli.Command{
		Name:         "security-group",
		ArgsUsage:    "GROUP INSTANCE",
		Usage:        usage,
		UsageText:    "  ciao " + verb + " security-group db vm-1",
		Description:  "The instance keeps running. For a service or job, change security_groups in its workload.",
		BashComplete: s.complete(securityGroups, instances),
		Action: shown(s, user, terminal.Choose(detailsOf(nouns.Instances), "name", "security groups"),
			func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) (api.Instance, error) {
				changed, err := change(c, ctx, args[0], args[1])
				return changed, securityGroups.hint(ctx, c, args[0], err)
			}),
	})
}

func (s *session) explainConnection() *cli.Command {
	end := eitherNoun{instances, services}
	return s.output.For(&cli.Command{
		Name:      "connection",
		ArgsUsage: "FROM TO:PORT",
		Usage:     "Explain whether security groups allow a connection",
		UsageText: "  ciao explain connection web-1 db:5432\n  ciao explain connection web 192.0.2.53:53/udp\n  ciao explain connection web db/icmp",
		Description: `Each end is an instance, a service or an IP address. The answer names the rule that allows the
connection, or the group that lacks one. No packet is sent. If it is refused, the exit code is 1.`,
		BashComplete: s.complete(end, end),
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			to, protocol, port, err := nouns.SplitDestination(args[1])
			if err != nil {
				return err
			}
			e, err := c.ExplainConnection(ctx, args[0], to, protocol, port)
			switch {
			case err != nil:
			case s.wantsText():
				err = s.writeLines(ctx, streams.Out, nouns.ConnectionStory(e))
			default:
				err = terminal.Show(streams.Out, s.output, e, nil)
			}
			if err == nil && !e.Allowed {
				return exit.Reword(exit.Status(1), "the connection is refused")
			}
			return err
		}),
	})
}
