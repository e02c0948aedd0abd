package controller

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Quota is what a tenant may hold and holds.
func (c *Controller) Quota(ctx context.Context, scope, ref string) (limits cluster.Quota, usage cluster.Usage, err error) {
	err = c.view(ctx, func(r store.Reader) error {
		tenant, err := findTenant(r, scope, ref)
		if err != nil {
			return err
		}
		row, err := state.Usages.Get(r, tenant.ID)
		limits, usage = tenant.Quota, row.Usage
		return err
	})
	return limits, usage, err
}

// UpdateQuota changes limits, by the names that cluster.Quota.Limits has for them. A limit below
// what is in use takes nothing away, but refuses more.
func (c *Controller) UpdateQuota(ctx context.Context, ref string, update map[string]cluster.Limit, match ...Tag) (cluster.Quota, cluster.Usage, error) {
	tenant, err := c.changeTenant(ctx, ref, nil, func(_ store.Tx, tenant *cluster.Tenant) error {
		if err := checkMatch("quota of tenant", ref, tenant.Quota, match); err != nil {
			return err
		}
		limits := tenant.Quota.Limits()
		for name, limit := range update {
			*limits[name] = limit
		}
		return nil
	})
	if err != nil {
		return cluster.Quota{}, cluster.Usage{}, err
	}
	_, usage, err := c.Quota(ctx, Operator, tenant.ID)
	return tenant.Quota, usage, err
}
