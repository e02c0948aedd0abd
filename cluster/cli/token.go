package cli

import (
	"cmp"
	"context"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var tokens = declare(nouns.Tokens, noun{
	example:     "$(ciao list tokens -f '{{.id}}')",
	operator:    true,
	listUsage:   "List join tokens (operator)",
	removeUsage: "Delete tokens, by id or text; joined machines are not affected (operator)",
})

var newTokenColumns = terminal.Columns("join with, expires, id", map[string]func(api.Token) string{
	"join with": func(t api.Token) string { return "sudo ciao join " + cmp.Or(t.Address, "HOST") + " " + t.Token },
})

func (s *session) createToken() *cli.Command {
	var validFor time.Duration
	return s.output.For(&cli.Command{
		Name: "token", Aliases: []string{"tokens"}, Usage: "Create a token that lets machines join the cluster (operator)",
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
