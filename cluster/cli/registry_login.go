package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/dockerconfig"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/textfile"
)

var registryLogins = declare(nouns.Logins, noun{
	argument:    "HOST",
	example:     "ghcr.io",
	listUsage:   "List the tenant's registry logins; their passwords are never shown",
	removeUsage: "Delete registry logins; running instances are not affected",
})

func (s *session) createRegistryLogin() *cli.Command {
	var name string
	var stdin, fromDocker bool
	return s.output.For(&cli.Command{
		Name:      "login",
		Aliases:   []string{"logins"},
		ArgsUsage: "HOST",
		Usage:     "Store or replace the login for a private container registry",
		UsageText: `  echo "$TOKEN" | ciao create login ghcr.io --user ann --password-stdin
  ciao create login docker.io --from-docker`,
		Description: "Nodes use it to pull the tenant's images from HOST. Replacing it restarts no running instance,\n" +
			"and starts those that failed for want of it. To log in to a cluster, use `ciao login`.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "user", Aliases: []string{"u", "username"}, Destination: &name, Usage: "user `NAME` at the registry"},
			&cli.BoolFlag{Name: "password-stdin", Destination: &stdin, Usage: "read the password or access token from standard input"},
			&cli.BoolFlag{Name: "from-docker", Destination: &fromDocker, Usage: "copy the credentials that \"docker login\" has stored"},
		},
		Action: shown(s, user, detailsOf(nouns.Logins), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (none api.Login, err error) {
			registry, err := cluster.ParseRegistry(args[0])
			if err != nil {
				return none, err
			}
			credentials := cluster.Credentials{User: name}
			switch {
			case fromDocker && name == "" && !stdin:
				credentials, err = dockerconfig.Credentials(ctx, registry, func(note string) { display.Tell(streams.Err, "%s", note) })
			case !fromDocker && name != "" && stdin:
				credentials.Password, err = readRegistryPassword(ctx, streams)
			default:
				err = terminal.Usage("give either --user NAME and --password-stdin, or --from-docker")
			}
			if err != nil {
				return none, err
			}
			return c.PutRegistryLogin(ctx, registry, credentials)
		}),
	})
}

// readRegistryPassword drops a final line break, as `docker login` does.
func readRegistryPassword(ctx context.Context, streams terminal.Streams) (string, error) {
	data, err := readSecret(ctx, "", "Password", streams)
	if err != nil {
		return "", err
	}
	password, err := textfile.Decode(data)
	if err != nil { // it could quote the password
		return "", fmt.Errorf("%w: the password is not text; check the file or command that it comes from", cluster.ErrInvalid)
	}
	return strings.TrimRight(password, "\r\n"), nil
}
