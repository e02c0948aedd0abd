package cli

import (
	"context"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/wait"
)

var controllers = declare(nouns.Controllers, noun{example: "node-1", operator: true, listUsage: "List the controllers (operator)"})

func (s *session) promote() *cli.Command {
	return s.changeOfRole("promote", &cli.Command{
		Aliases: []string{"nodes"}, ArgsUsage: "NODE…", Usage: "Make nodes controllers, so that the cluster survives the loss of one (operator)",
		UsageText: "  ciao promote node node-2 node-3", BashComplete: s.completeAll(nodes),
		Description: `Each node gets the CA's key and a copy of the store. The first promotion restarts the controller.
Nodes get their votes when the number of voters becomes odd, and are learners until then. An
interrupted command does not stop the promotion; repeat it to wait again, or to retry a failure.`,
	}, func(ctx context.Context, c *client.Client, args []string, say func(...string), waiting func(api.Controller)) ([]api.Controller, error) {
		promoted, err := c.Promote(ctx, unique(args)...)
		if err != nil {
			return nil, nodes.hint(ctx, c, args[0], err)
		}
		say("Each controller gets the CA's key, and with it all secrets: protect its disk, also after a demotion.")
		all, err := c.AwaitPromotion(ctx, promoted, waiting)
		if err == nil {
			say(nouns.AfterPromotion(all, startedNodes(ctx, c))...)
		}
		return all, err
	})
}

// startedNodes returns the nodes once their launchers have restarted, or after half a minute. A
// deployment before that would put all replicas on one node.
func startedNodes(ctx context.Context, c *client.Client) []api.Node {
	for deadline := time.Now().Add(30 * time.Second); ; {
		all, _ := c.Nodes(ctx, "") // the promotion has succeeded anyway
		if !slices.ContainsFunc(all, func(n api.Node) bool { return n.Starting && n.State == cluster.NodeFull }) || time.Now().After(deadline) || wait.Sleep(ctx, time.Second/4) != nil {
			return all
		}
	}
}

func (s *session) demote() *cli.Command {
	return s.changeOfRole("demote", &cli.Command{
		ArgsUsage: "CONTROLLER", Usage: "Make a controller a plain node, whose instances keep running (operator)",
		UsageText: "  ciao demote node node-3", BashComplete: s.complete(controllers),
		Description: `The machine erases the CA's key, the store and the uploaded images, and its admin.pem is revoked. A
demotion that would cost the quorum is refused. To replace a controller, promote the new node first.`,
	}, func(ctx context.Context, c *client.Client, args []string, say func(...string), waiting func(api.Controller)) ([]api.Controller, error) {
		demoted, err := c.Controller(ctx, args[0])
		if err == nil {
			err = c.Demote(ctx, args[0])
		}
		if err != nil {
			return nil, controllers.hint(ctx, c, args[0], err)
		}
		all, err := c.AwaitDemotion(ctx, demoted, waiting)
		if err != nil {
			return nil, err
		}
		if _, err := c.Controllers(ctx); cluster.CauseOf(err) == cluster.CauseRevoked {
			say("The demotion has revoked your certificate, the admin.pem of "+demoted.Name+".",
				"On a remaining controller, `sudo ciao list controllers` shows "+demoted.Name+" until it has erased its files.")
		}
		if len(all) > 0 {
			say(nouns.AfterDemotion(all)...)
		}
		return all, nil
	})
}

// changeOfRole builds `ciao VERB node`, which calls do with a timeout and prints the controllers.
func (s *session) changeOfRole(verb string, node *cli.Command,
	do func(ctx context.Context, c *client.Client, args []string, say func(...string), waiting func(api.Controller)) ([]api.Controller, error),
) *cli.Command {
	var wait waitFlags
	node.Name, node.Flags = "node", []cli.Flag{wait.limit(10*time.Minute, "longest `TIME` to wait")}
	change := func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) ([]api.Controller, error) {
		ctx, cancel := context.WithTimeout(ctx, wait.timeout)
		defer cancel()
		say := func(lines ...string) {
			for _, line := range lines {
				display.Tell(streams.Err, "%s", line)
			}
		}
		return do(ctx, c, args, say, func(now api.Controller) { say(now.Name + ": " + now.Waiting) })
	}
	node.Action = listed(s, operator, columnsOf(nouns.Controllers), change)
	return &cli.Command{Name: verb, Usage: node.Usage, UsageText: node.UsageText, Subcommands: []*cli.Command{s.output.For(node)}}
}
