package state

import (
	"cmp"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// A DryRun admits many requests of one tenant in a transaction that will not be committed. [Admit]
// reads all of the tenant's batches, so each batch is removed again and only counted. That keeps
// the work linear, but names that two requests share are not found.
type DryRun struct {
	Tx                 store.Tx
	instances, volumes store.Tally // of the removed batches
}

// Admit returns the error that [Admit] would, after the earlier requests.
func (d *DryRun) Admit(t Template) error {
	tenant := t.Instance.Tenant
	instances, volumes := Instances.Any.Stored(d.Tx, tenant), Volumes.Any.Stored(d.Tx, tenant)
	batch, err := Admit(d.Tx, t)
	if err != nil {
		return err
	}
	err = cmp.Or(
		Instances.Any.reserving(d.instances).checkGrowth(d.Tx, tenant, instances.Plus(d.instances)),
		Volumes.Any.reserving(d.volumes).checkGrowth(d.Tx, tenant, volumes.Plus(d.volumes)))
	if err != nil || slices.ContainsFunc(batch.Template.Spec.Ports, cluster.PortSpec.Named) {
		return err // a batch with named ports must stay to hold them
	}
	d.instances = d.instances.Plus(growth(instances, Instances.Any.Stored(d.Tx, tenant)))
	d.volumes = d.volumes.Plus(growth(volumes, Volumes.Any.Stored(d.Tx, tenant)))
	return Batches.Delete(d.Tx, batch.ID)
}

// reserving returns a copy of the noun of which every tenant holds that much more.
func (o *AnyOwned) reserving(more store.Tally) *AnyOwned {
	copied := *o
	copied.reserved = func(r store.Reader, tenant string) store.Tally { return o.reserved(r, tenant).Plus(more) }
	return &copied
}

func growth(before, after store.Tally) store.Tally {
	return store.Tally{Rows: after.Rows - before.Rows, Bytes: after.Bytes - before.Bytes}
}
