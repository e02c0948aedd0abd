package state

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state/quota"
)

// Reserve charges the quota that a service's loop will take, so that later requests find it used.
// What a service will release is not credited, because that happens only later. Its addresses need
// no reservation: see spareAddresses.
func (d *DryRun) Reserve(site Site, service cluster.Service) error {
	asked, err := site.demandOf(d.Tx, service, numbersAtCount(service))
	if err != nil {
		return err
	}
	tenant, missing := Tenants.Get(d.Tx, service.Tenant)
	row, err := Usages.Get(d.Tx, service.Tenant)
	if err := errors.Join(missing, err); err != nil {
		return err
	}
	if row.Usage, err = quota.Add(tenant.Quota, row.Usage, positive(asked)); err != nil {
		return fmt.Errorf("tenant %s: %w", tenant.Name, err)
	}
	return Usages.Put(d.Tx, row)
}

// CheckRecreation refuses a reserved service whose instances would not be admitted again after
// their deletion, because the tenant's quota or permissions have been reduced since their creation.
func (d *DryRun) CheckRecreation(site Site, service cluster.Service) error {
	t, err := site.memberTemplate(d.Tx, service, 1)
	if err == nil {
		_, err = t.permitted(d.Tx)
	}
	if err != nil {
		return err
	}
	tenant, usage, err := QuotaOf(d.Tx, service.Tenant)
	growth, unknown := site.demandOf(d.Tx, service, numbersAtCount(service))
	if err := errors.Join(err, unknown); err != nil {
		return err
	}
	asked := quota.Of(service.Current.Spec.Requirements.Resources(), service.Spec.Count)
	for i := range Instances.By(d.Tx, ByService, service.ID) {
		for v := range Volumes.By(d.Tx, ByInstance, i.ID) {
			if v.Ephemeral {
				asked.Volumes, asked.DiskMiB = asked.Volumes+1, asked.DiskMiB+Volumes.Any.usageOf(&v).DiskMiB
			}
		}
	}
	shrinkage := quota.Sub(positive(growth), growth) // Reserve has not credited it
	_, oversized := quota.Reserve(tenant.Quota, cluster.Usage{}, t.Instance.Resources(), 0)
	if _, err := quota.Add(tenant.Quota, quota.Sub(quota.Sub(usage, shrinkage), asked), asked); err != nil || oversized != nil {
		return fmt.Errorf("tenant %s: %w", tenant.Name, cmp.Or(err, oversized))
	}
	return nil
}

// positive replaces negative amounts with zero.
func positive(u cluster.Usage) cluster.Usage {
	return cluster.Usage{
		Instances: max(u.Instances, 0),
		CPU:       max(u.CPU, 0),
		MemoryMiB: max(u.MemoryMiB, 0),
		DiskMiB:   max(u.DiskMiB, 0),
		Volumes:   max(u.Volumes, 0),
	}
}

// RemoveService releases what a service holds, as its deletion will in the end.
func (d *DryRun) RemoveService(service cluster.Service) error {
	var failures []error
	for _, i := range slices.Collect(Instances.By(d.Tx, ByService, service.ID)) {
		for _, v := range slices.Collect(Volumes.By(d.Tx, ByInstance, i.ID)) {
			if v.Ephemeral {
				failures = append(failures, Volumes.Remove(d.Tx, v))
				continue
			}
			LeaveVolume(&v, i.ID)
			failures = append(failures, Volumes.Put(d.Tx, v))
		}
		failures = append(failures, ReleaseAddress(d.Tx, i), Instances.Remove(d.Tx, i))
	}
	return errors.Join(append(failures, RemoveService(d.Tx, service))...)
}
