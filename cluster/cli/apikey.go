package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var apiKeys = declare(nouns.APIKeys, noun{
	argument:    "KEY",
	example:     "ci",
	forOwners:   true,
	listUsage:   "List API keys (owner)",
	removeUsage: "Revoke API keys, by name or id (owner)",
})

func (s *session) createAPIKey() *cli.Command {
	var role cluster.Role
	var validFor time.Duration
	return s.output.For(&cli.Command{
		Name:      "api-key",
		Aliases:   []string{"api-keys"},
		ArgsUsage: "NAME",
		Usage:     "Create an API key for a program such as a CI job (owner)",
		UsageText: `  ciao create api-key ci
  ciao create api-key monitor --role viewer --valid-for 365d
  ciao create api-key prometheus --role metrics`,
		Description: `The key is printed only once. Use it by setting CIAO_API_KEY, CIAO_CONTROLLER and
CIAO_CA_CERT_FILE, or CIAO_CA_CERT for the certificate's text. It can never do more than you
can, and stops working when you lose access.
A key with the role metrics can only read the controllers' /metrics; an operator creates it.`,
		Flags: []cli.Flag{
			roleFlag(&role, "`ROLE`: viewer, member (default), owner, operator or metrics", cluster.RoleMetrics),
			&cli.DurationFlag{Name: "valid-for", Destination: &validFor, Usage: "`TIME` until it expires, at most 365d (default 90d)", Action: positive},
		},
		Action: s.granting(&role, func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			key, err := c.CreateAPIKey(ctx, api.CreateAPIKey{Name: args[0], Role: role, ValidFor: cluster.Duration(validFor)})
			if err != nil {
				return err
			}
			if s.output.Format != "table" || s.output.Template != "" {
				return terminal.Show(streams.Out, s.output, key, nil)
			}
			display.Tell(streams.Err, "API key %s has the role %s until %s. Store it now: it is not shown again.", key.Name, key.Role, terminal.Text(key.Expires))
			_, err = fmt.Fprintln(streams.Out, key.Key)
			return err
		}),
	})
}

// positive refuses --valid-for 0, which the API would take for its default.
func positive(_ *cli.Context, validFor time.Duration) error {
	if validFor <= 0 {
		return terminal.Usage("--valid-for is %s; it must be a time such as 30d", validFor)
	}
	return nil
}
