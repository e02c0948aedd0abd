package nouns

import (
	"context"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// ActingTenant returns the tenant that a client acts for, or else the caller's only tenant.
func ActingTenant(ctx context.Context, c *client.Client) (string, error) {
	if tenant := c.ActsFor(); tenant != "" {
		return tenant, nil
	}
	known, err := c.Tenants(ctx)
	if err != nil {
		return "", err
	}
	if len(known) != 1 {
		return "", terminal.Usage("say which tenant: you may act for %d; `ciao list tenants` shows them", len(known))
	}
	return known[0].ID, nil
}
