package main

import (
	"cmp"
	"fmt"
	"maps"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

type tenant struct {
	api.CreateTenant    `omit:"id"`
	RequireSecondFactor bool                     `json:"require_second_factor,omitempty" doc:"users who log in with a password need a second factor"`
	Quotas              map[string]cluster.Limit `json:"quotas,omitempty" doc:"a whole number or unlimited, by the names of ciao show quota; the others have their defaults"`
	DiscardData         bool                     `json:"discard_data,omitempty" tf:"local" doc:"destroying it erases its deleted volumes and instances; otherwise the tenant stays if it has any"`
	ID                  string                   `json:"id" tf:"output fixed" doc:"its id"`
}

// defaultQuotas lacks the bounds on what a tenant stores, whose defaults only the controller knows.
// Those are managed only while a configuration names them.
func defaultQuotas() map[string]cluster.Limit {
	quota, all := cluster.DefaultQuota(), map[string]cluster.Limit{}
	for name, limit := range quota.Limits() {
		all[name] = *limit
	}
	return all
}

func normalizeTenant(t *tenant) {
	all := defaultQuotas()
	maps.Copy(all, t.Quotas)
	t.Quotas, t.SubnetBits = all, cmp.Or(t.SubnetBits, cluster.DefaultSubnetBits)
}

var tenants = kind[tenant]{
	noun:      "tenant",
	doc:       "The owner of other resources, with its quotas. It needs an operator.",
	read:      readTenant,
	normalize: normalizeTenant,
	check: func(x *call, old *tenant, want tenant) error {
		if t, err := x.Tenant(x.ctx, want.Name); old == nil && err == nil {
			switch destroyed := x.wasDestroyed(t.ID); {
			case destroyed && x.provider.undelete:
				x.warn("is adopted", "It gets the configured settings. Its volumes and instances get their deleted data back, "+
					"and each repository with a schedule takes over the backups at its address.")
			case want.DiscardData:
			case destroyed:
				return problem("name", "this tenant exists, and has only deleted data; if you have destroyed it, undo that with `%s`, or adopt it with %s", undoCommand, x.importCommand())
			default:
				return problem("name", "is taken; keep that tenant with `tofu untaint` or a moved block, or if no state has it, %s, or allow its replacement with `discard_data = true`", x.importCommand())
			}
		}
		return errorOf(x.try(api.PlanRequest{NewTenant: &api.PlannedTenant{CreateTenant: want.CreateTenant, Limits: convert[map[string]string](want.Quotas)}}))
	},
	create: func(x *call, want tenant) error {
		if t, err := x.Tenant(x.ctx, want.Name); err == nil && x.provider.undelete && x.wasDestroyed(t.ID) {
			x.ref = t.ID
			x.provider.adopted.Store(t.ID, true)
		} else {
			t, err := x.CreateTenant(x.ctx, want.CreateTenant)
			if x.ref = t.ID; err != nil {
				return err
			}
		}
		return updateTenant(x, want, want)
	},
	update:     updateTenant,
	overwrites: true,
	remove: func(x *call, old tenant) error {
		// The controller would wait for data that is being deleted, and then erase it.
		own := x.ForTenant(x.ref)
		instances, errInstances := own.Instances(x.ctx, client.InstanceFilter{})
		volumes, errVolumes := own.Volumes(x.ctx)
		kept, err := own.Deletions(x.ctx)
		if err := cmp.Or(errInstances, errVolumes, err); err != nil {
			return err
		}
		if len(instances)+len(volumes) > 0 {
			return fmt.Errorf("it still has instances (%d) or volumes (%d); delete them with the ciao command, or keep the tenant with `tofu state rm`", len(instances), len(volumes))
		}
		if len(kept) == 0 || old.DiscardData {
			return x.DeleteTenant(x.ctx, x.ref)
		}
		x.warn("stays in the cluster", "Deleting it would erase its deleted data, so it has only left the state, and its members keep their roles. "+
			"To get everything back:\n\n  %s\n\n"+
			"To erase the tenant and that data for good:\n\n  %s delete tenant %s", undoCommand, x.provider.ciao, old.ID)
		return nil
	},
}

// wasDestroyed reports whether a tenant has deleted data, and nothing that runs or stores any.
func (x *call) wasDestroyed(id string) bool {
	own := x.ForTenant(id)
	kept, _ := own.Deletions(x.ctx)
	return len(kept) > 0 && none(own.Instances(x.ctx, client.InstanceFilter{})) && none(own.Volumes(x.ctx)) && none(own.Services(x.ctx))
}

func none[T any](all []T, err error) bool { return err == nil && len(all) == 0 }

func readTenant(x *call, known *tenant) (tenant, error) {
	t, err := x.Tenant(x.ctx, x.ref)
	if err != nil {
		return tenant{}, err
	}
	m := tenant{ID: t.ID, CreateTenant: convert[api.CreateTenant](t), RequireSecondFactor: t.RequireSecondFactor, Quotas: map[string]cluster.Limit{}}
	quota, err := x.Quota(x.ctx, t.ID)
	defaults := defaultQuotas()
	for _, item := range append(quota.Items, quota.Stored...) {
		limit := convert[cluster.Limit](item.Limit)
		_, named := cmp.Or(known, &m).Quotas[item.Name]
		if usual, found := defaults[item.Name]; named || found && limit != usual {
			m.Quotas[item.Name] = limit
		}
	}
	return m, err
}

func updateTenant(x *call, _, want tenant) error {
	normalizeTenant(&want)
	_, err := x.UpdateTenant(x.ctx, x.ref, api.UpdateTenant{
		Name: &want.Name, SubnetBits: &want.SubnetBits, PrivilegedContainers: &want.PrivilegedContainers, RequireSecondFactor: &want.RequireSecondFactor,
	})
	if err != nil {
		return err
	}
	return errorOf(x.UpdateQuota(x.ctx, x.ref, api.UpdateQuota{Limits: convert[map[string]string](want.Quotas)}))
}
