package state

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/quota"
)

// Reserve charges the quota that a service's loop will take, so that later requests find it used.
// What a service will release is not credited, because that happens only later. Its addresses need
// no reservation: see spareAddresses.
func (d *DryRun) Reserve(site Site, service cluster.Service) error {
	asked, err := site.demandOf(d.Tx, service, numbersAtCount(service))
	if err != nil {
		return err
	}
	asked = cluster.Usage{
		Instances: max(asked.Instances, 0),
		CPU:       max(asked.CPU, 0),
		MemoryMiB: max(asked.MemoryMiB, 0),
		DiskMiB:   max(asked.DiskMiB, 0),
		Volumes:   max(asked.Volumes, 0),
	}
	tenant, missing := Tenants.Get(d.Tx, service.Tenant)
	row, err := Usages.Get(d.Tx, service.Tenant)
	if err := errors.Join(missing, err); err != nil {
		return err
	}
	if row.Usage, err = quota.Add(tenant.Quota, row.Usage, asked); err != nil {
		return fmt.Errorf("tenant %s: %w", tenant.Name, err)
	}
	return Usages.Put(d.Tx, row)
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
