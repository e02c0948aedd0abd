package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/quota"
	"github.com/ciaocloud/ciao/cluster/store"
)

// CreateInstances records Count instances of a workload with all their reservations, in one
// transaction, and returns them. Errors: ErrOverQuota, ErrExists (a name), ErrConflict (a port of
// the CNCI), ErrNotFound (the workload), ErrInvalid, ErrPermission, ErrTooLarge; after an error
// nothing remains.
func (c *Controller) CreateInstances(ctx context.Context, tenant string, request InstanceRequest) ([]cluster.Instance, error) {
	request.Count = cmp.Or(request.Count, 1)
	if err := validateInstances(tenant, request); err != nil {
		return nil, err
	}
	var batch cluster.Batch
	err := c.afterDeletions(ctx, tenant, func(tx store.Tx) (err error) {
		batch, err = c.reserve(tx, tenant, request)
		return err
	})
	c.noteRefusal(ctx, tenant, err)
	if err != nil {
		return nil, err
	}
	return slices.Collect(batch.Instances(0)), nil
}

func validateInstances(tenant string, request InstanceRequest) error {
	var problems cluster.Problems
	problems.AddIf(tenant == Operator, "tenant", "instances belong to a tenant; act as one")
	problems.AddIf(request.Count < 1 || request.Count > cluster.MaxBatch, "count", "must be from 1 to %d", cluster.MaxBatch)
	if request.Name != "" { // the last name is the longest
		checkName("name", cluster.Batch{Count: request.Count, Template: cluster.Instance{Name: request.Name}}.InstanceName(request.Count-1), &problems)
	}
	problems.AddLabels("labels", request.Labels)
	problems.AddSSHKeys("ssh_keys", request.SSHKeys)
	return problems.Err()
}

// reserve creates the batch with all its reservations.
func (c *Controller) reserve(tx store.Tx, tenantID string, request InstanceRequest) (cluster.Batch, error) {
	tenant, err := findTenant(tx, tenantID, tenantID)
	if err != nil {
		return cluster.Batch{}, err
	}
	workload, err := findWorkload(tx, tenantID, request.Workload)
	if err != nil {
		return cluster.Batch{}, err
	}
	if workload.Spec.Privileged && !tenant.Permissions.PrivilegedContainers {
		return cluster.Batch{}, fmt.Errorf("workload %q: %w: tenant %s may not run privileged instances; an operator can allow it",
			workload.Name, cluster.ErrPermission, tenant.Name)
	}
	keys, err := keysFor(tx, tenantID, request)
	if err != nil {
		return cluster.Batch{}, err
	}
	if workload.Spec, err = withKeys(workload, keys); err != nil {
		return cluster.Batch{}, err
	}
	usage, err := state.Usages.Get(tx, tenantID)
	if err != nil {
		return cluster.Batch{}, err
	}
	usage.Usage, err = quota.Reserve(tenant.Quota, usage.Usage, workload.Spec.Requirements.Resources(), request.Count)
	if err != nil {
		return cluster.Batch{}, fmt.Errorf("tenant %s: %w", tenant.Name, err)
	}
	batch := newBatch(tenantID, workload, request)
	if batch.Template.Image, err = resolveImage(tx, workload); err != nil {
		return cluster.Batch{}, err
	}
	if batch.Volumes, err = c.volumesOf(tx, workload, tenantID, batch.Template.Created); err != nil {
		return cluster.Batch{}, fmt.Errorf("workload %q: %w", workload.Name, err)
	}
	if batch.Template.Name, err = chooseNames(tx, batch, workload, request.Name); err != nil {
		return cluster.Batch{}, err
	}
	if batch.Segments, err = state.ReserveAddresses(tx, tenant, request.Count, batch.Template.Created); err != nil {
		return cluster.Batch{}, err
	}
	if err := state.ClaimPorts(tx, workload.Spec, tenantID, batch.Segments, c.sharedPorts); err != nil {
		return cluster.Batch{}, err
	}
	if err := errors.Join(state.Usages.Put(tx, usage), state.Batches.Create(tx, batch), state.PutEvent(tx, createdEvent(batch, workload))); err != nil {
		return cluster.Batch{}, err
	}
	return batch, c.attachVolumes(tx, batch, request.Volumes)
}

// withKeys adds SSH keys to the recipe of a workload.
func withKeys(workload cluster.Workload, keys []string) (cluster.WorkloadSpec, error) {
	spec := workload.Spec
	if len(keys) > 0 && spec.Kind != cluster.KindVM {
		return spec, fmt.Errorf("workload %q: %w: SSH keys are for virtual machines, and it makes instances of kind %s", workload.Name, cluster.ErrInvalid, spec.Kind)
	}
	spec.SSHKeys = slices.Concat(spec.SSHKeys, keys)
	if len(spec.SSHKeys) > cluster.MaxSSHKeys {
		return spec, fmt.Errorf("workload %q: %w: with its own SSH keys there are %d, and a virtual machine has at most %d", workload.Name, cluster.ErrInvalid, len(spec.SSHKeys), cluster.MaxSSHKeys)
	}
	return spec, nil
}

func newBatch(tenant string, workload cluster.Workload, request InstanceRequest) cluster.Batch {
	now := time.Now().UTC()
	return cluster.Batch{
		ID:    uuid.NewString(),
		Count: request.Count,
		Template: cluster.Instance{
			Tenant: tenant, Workload: workload.ID, Kind: workload.Spec.Kind, Spec: workload.Spec, Labels: request.Labels,
			Desired: cluster.WantActive, State: cluster.Pending, Generation: 1, Created: now, Changed: now,
		},
	}
}

func createdEvent(batch cluster.Batch, workload cluster.Workload) cluster.Event {
	event := cluster.Event{Severity: cluster.Info, Tenant: batch.Template.Tenant, Reason: "Created"}
	if batch.Count == 1 {
		event.Instance = batch.InstanceID(0)
		event.Message = fmt.Sprintf("Instance %s of workload %s was created.", batch.InstanceName(0), workload.Name)
	} else {
		event.Message = fmt.Sprintf("%d instances of workload %s were created: %s to %s.",
			batch.Count, workload.Name, batch.InstanceName(0), batch.InstanceName(batch.Count-1))
	}
	return event
}

// chooseNames returns the wanted stem if all its names are free, or else makes one from the name of
// the workload.
func chooseNames(r store.Reader, batch cluster.Batch, workload cluster.Workload, stem string) (string, error) {
	taken := state.PendingNames(r, batch.Template.Tenant)
	if stem != "" {
		batch.Template.Name = stem
		if name := state.TakenName(r, batch, taken); name != "" {
			return "", cluster.NameTaken("instance", name, remedy(r, batch.Template.Tenant, name))
		}
		return stem, nil
	}
	const letters = "bcdfghjkmnpqrstvwxz23456789"
	base := workload.Name[:min(len(workload.Name), 50)]
	for size := 5; ; size++ {
		suffix := make([]byte, size)
		for i := range suffix {
			suffix[i] = letters[rand.IntN(len(letters))]
		}
		batch.Template.Name = base + "-" + string(suffix)
		if size > 8 || state.TakenName(r, batch, taken) == "" {
			return batch.Template.Name, nil
		}
	}
}

// remedy says what to do about a name that is in use.
func remedy(r store.Reader, tenant, name string) string {
	for instance := range state.Instances.By(r, state.ByName, tenant+"/"+name) {
		if instance.State == cluster.Deleting {
			return fmt.Sprintf("that instance is still being deleted; `ciao show instance %s` says why it takes so long", name)
		}
	}
	return "choose another"
}
