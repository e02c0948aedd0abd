package cli

import (
	"context"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var certificates = declare(nouns.Certificates, noun{
	example:   "ann",
	operator:  true,
	listUsage: "List the certificates of users and operators (operator)",
})

// listCertificates filters by --tenant only. The tenant of the environment or the context is the
// operator's own default, and must not hide certificates.
func (s *session) listCertificates() *cli.Command {
	command := certificates.listOf(s, func(ctx context.Context, c *client.Client, _ []string, _ terminal.Streams) ([]any, error) {
		all, err := c.Certificates(ctx)
		if err != nil || s.config.Tenant == "" {
			return nouns.Items(all), err
		}
		tenant, err := c.Tenant(ctx, s.config.Tenant)
		all = slices.DeleteFunc(all, func(c api.Certificate) bool { return !slices.Contains(c.Tenants, tenant.ID) })
		return nouns.Items(all), tenants.hint(ctx, c, s.config.Tenant, err)
	})
	command.UsageText += "\n  ciao list certificates --tenant acme"
	return command
}
