package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var certificates = noun[api.Certificate]{
	plural:   "certificates",
	example:  "ann",
	operator: true,
	name:     func(c api.Certificate) string { return c.Name },
	order: func(a, b api.Certificate) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), a.Expires.Compare(b.Expires))
	},
	columns: "name, role, tenant, serial, expires, revoked",
	values: map[string]func(api.Certificate) string{
		"tenant": func(c api.Certificate) string { return strings.Join(c.TenantNames, ",") },
	},
	list:      (*client.Client).Certificates,
	listUsage: "List the certificates of users and operators (operator)",
	get:       (*client.Client).Certificate,
}

// listCertificates filters by --tenant only. The tenant of the environment or the context is the
// operator's own default, and must not hide certificates.
func (s *session) listCertificates() *cli.Command {
	command := certificates.listCommand(s)
	command.UsageText += "\n  ciao list certificates --tenant acme"
	command.Action = listed(s, operator, certificates.listColumns(), func(ctx context.Context, c *client.Client, _ []string, _ terminal.Streams) ([]api.Certificate, error) {
		all, err := c.Certificates(ctx)
		slices.SortStableFunc(all, certificates.order)
		if err != nil || s.config.Tenant == "" {
			return all, err
		}
		tenant, err := c.Tenant(ctx, s.config.Tenant)
		all = slices.DeleteFunc(all, func(c api.Certificate) bool { return !slices.Contains(c.Tenants, tenant.ID) })
		return all, tenants.hint(ctx, c, s.config.Tenant, err)
	})
	return command
}
