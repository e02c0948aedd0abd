package cli

import (
	"context"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) createToken() *cli.Command {
	var validFor time.Duration
	return s.output.For(&cli.Command{
		Name: "token", Aliases: []string{"tokens"}, Usage: "Create a token, with which any number of machines can join the cluster (operator)",
		UsageText:   "  ciao create token --valid-for 1h",
		Description: "The token is shown only once. Keep it secret: it lets anyone add machines to the cluster.",
		Flags:       []cli.Flag{&cli.DurationFlag{Name: "valid-for", Value: 24 * time.Hour, Destination: &validFor, Usage: "let machines join for this `TIME`"}},
		Action: shown(s, operator, newTokenColumns, func(ctx context.Context, c *client.Client, _ []string, _ terminal.Streams) (api.Token, error) {
			if validFor <= 0 { // the API takes 0 for the default
				return api.Token{}, terminal.Usage("--valid-for is %s; it must be a time such as 1h", validFor)
			}
			return c.CreateToken(ctx, api.CreateToken{ValidFor: cluster.Duration(validFor)})
		}),
	})
}
