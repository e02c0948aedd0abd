package cli

import (
	"cmp"
	"context"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/loginfile"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var loginFileColumns = terminal.Columns("name, file, controller, tenants, serial, expires", map[string]func(loginfile.Created) string{
	"tenants": func(f loginfile.Created) string {
		return cmp.Or(strings.Join(f.TenantNames, ","), strings.Join(f.Tenants, ","))
	},
})

func (s *session) createCertificate() *cli.Command {
	var request api.CreateCertificate
	var file, address string
	var validFor time.Duration
	return s.output.For(&cli.Command{
		Name:      "certificate",
		Aliases:   []string{"certificates"},
		ArgsUsage: "NAME",
		Usage:     "Create a user's login file, with address, CA, certificate and key (operator)",
		UsageText: `  ciao create certificate ann --tenant acme
  ciao create certificate ann --user ann@blue
  ciao create certificate root --operator --address cloud.example.com`,
		Description: `Send the file to its user over a secure channel; the user runs "ciao login FILE".
NAME is for listing and revoking the certificate. With --tenant it has an owner's rights there.
With --user it has the roles that the user has at the time of each request.`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "operator", Destination: &request.Operator, Usage: "let the user manage the cluster and act for all tenants"},
			&cli.StringFlag{Name: "user", Destination: &request.User, Action: terminal.NotEmpty("user"), Usage: "act as this `USER`, from \"ciao list users\""},
			&cli.StringFlag{Name: "file", Destination: &file, Usage: "the new `FILE` (default NAME.pem)"},
			&cli.StringFlag{Name: "address", Destination: &address, Usage: "the controller's `HOST[:PORT]` for the user (default the one you use)"},
			&cli.DurationFlag{Name: "valid-for", Destination: &validFor, Usage: "`TIME` until it expires, such as 30d (default a year)"},
		},
		Action: shown(s, operator, loginFileColumns, func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (made loginfile.Created, err error) {
			request.Name, request.ValidFor = args[0], cluster.Duration(validFor)
			if request.User != "" {
				if request.Operator || s.config.Tenant != "" {
					return made, terminal.Usage("the user's roles decide what the certificate may do; use --user without --tenant and --operator")
				}
			} else if !request.Operator {
				if request.Tenants = []string{c.ActsFor()}; c.ActsFor() == "" {
					return made, terminal.Usage("specify --tenant NAME, or --operator, or --user NAME")
				}
			} else if s.config.Tenant != "" {
				display.Tell(streams.Err, "warning: --tenant is ignored: an operator can act for all tenants")
			}
			if file == "" && strings.ContainsAny(args[0], "/"+string(os.PathSeparator)) {
				return made, terminal.Usage("%q cannot be a file name; choose one with --file", args[0])
			}
			c = c.ForTenant("")
			made, err = loginfile.Create(ctx, c, request, cmp.Or(file, args[0]+".pem"), address)
			if err == nil && address == "" && host.LocalOnly(made.Controller) {
				display.Tell(streams.Err, "note: %s is reachable only from this machine; for a user elsewhere, use --address", made.Controller)
			}
			return made, tenants.hint(ctx, c, strings.Join(request.Tenants, ""), err)
		}),
	})
}
