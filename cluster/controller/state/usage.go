package state

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state/quota"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// GiveBack subtracts released resources from a tenant's usage.
func GiveBack(tx store.Tx, tenant string, less cluster.Usage) error {
	row, err := Usages.Get(tx, tenant)
	if err != nil {
		return err
	}
	row.Usage = quota.Sub(row.Usage, less)
	return Usages.Put(tx, row)
}

// Charge counts something new against a tenant's quota. It always writes the usage row.
func Charge(tx store.Tx, tenant string, more cluster.Usage) error {
	return recharge(tx, tenant, cluster.Usage{}, more)
}

// recharge replaces one charge by another. Only the amounts that grow can be refused.
func recharge(tx store.Tx, id string, before, after cluster.Usage) error {
	tenant, missing := Tenants.Get(tx, id)
	row, err := Usages.Get(tx, id)
	if missing != nil || err != nil {
		return NoSuch("tenant", id)
	}
	if row.Usage, err = quota.Add(tenant.Quota, row.Usage, quota.Sub(after, before)); err != nil {
		return fmt.Errorf("tenant %s: %w", tenant.Name, err)
	}
	return Usages.Put(tx, row)
}
