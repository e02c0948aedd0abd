package usecase

import (
	"context"
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Quota is a tenant's limits and usage.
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

// Allowance is a bound on what a tenant stores of one noun.
type Allowance = state.Allowance

// Allowances lists the bounds on what a tenant stores.
func (c *Controller) Allowances(ctx context.Context, scope, ref string) ([]Allowance, error) {
	return read(ctx, c, func(r store.Reader) ([]Allowance, error) {
		tenant, err := findTenant(r, scope, ref)
		return state.Allowances(r, tenant.ID), err
	})
}

// QuotaNames lists the names that UpdateQuota takes, sorted.
func QuotaNames() []string {
	names := slices.Collect(maps.Keys(new(cluster.Quota).Limits()))
	for _, bound := range state.DefaultAllowances() {
		names = append(names, bound.Name)
	}
	slices.Sort(names)
	return names
}

// UpdateQuota changes limits and bounds by their QuotaNames. A limit below what is in use takes
// nothing away, but refuses more.
func (c *Controller) UpdateQuota(ctx context.Context, ref string, update map[string]cluster.Limit, match ...Tag) (cluster.Quota, cluster.Usage, error) {
	tenant, err := c.changeTenant(ctx, ref, nil, func(tx store.Tx, tenant *cluster.Tenant) error {
		if err := CheckMatch("quota of tenant", ref, tenant.Quota, match); err != nil {
			return err
		}
		return setLimits(tx, tenant, update)
	})
	if err != nil {
		return cluster.Quota{}, cluster.Usage{}, err
	}
	_, usage, err := c.Quota(ctx, Operator, tenant.ID)
	return tenant.Quota, usage, err
}

// setLimits stores the bounds among the limits, and sets the others in the tenant's quota.
func setLimits(tx store.Tx, tenant *cluster.Tenant, update map[string]cluster.Limit) error {
	bounds := maps.Clone(update)
	for name, limit := range tenant.Quota.Limits() {
		if changed, found := update[name]; found {
			*limit = changed
			delete(bounds, name)
		}
	}
	return state.SetAllowances(tx, tenant.ID, bounds)
}
