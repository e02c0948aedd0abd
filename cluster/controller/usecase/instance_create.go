package usecase

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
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
	if err := c.pace.wait(ctx, tenant, request.Count); err != nil {
		return nil, err
	}
	var batch cluster.Batch
	err := c.afterDeletions(ctx, tenant, func(tx store.Tx) error {
		template, err := c.template(tx, tenant, request)
		if err != nil {
			return err
		}
		batch, err = state.Admit(tx, template)
		return err
	})
	c.noteRefusal(ctx, tenant, err)
	if err != nil {
		return nil, err
	}
	return slices.AppendSeq(make([]cluster.Instance, 0, batch.Count), batch.Instances(0)), nil
}

func validateInstances(tenant string, request InstanceRequest) error {
	var problems cluster.Problems
	problems.AddIf(tenant == Operator, "tenant", "instances belong to a tenant; act as one")
	problems.AddIf(request.Workload == "", "workload", "is required")
	problems.AddIf(request.Count < 1 || request.Count > cluster.MaxBatch, "count", "must be from 1 to %d", cluster.MaxBatch)
	if request.Name != "" { // the last name is the longest
		checkName("name", cluster.Batch{Count: request.Count, Template: cluster.Instance{Name: request.Name}}.InstanceName(request.Count-1), &problems)
	}
	if request.Network != "" {
		checkName("network", request.Network, &problems)
	}
	if request.DNSName != "" {
		checkName("dns_name", request.DNSName, &problems)
	}
	problems.AddLabels("labels", request.Labels)
	problems.AddSSHKeys("ssh_keys", request.SSHKeys)
	return problems.Err()
}

// template translates a request for admission.
func (c *Controller) template(r store.Reader, tenant string, request InstanceRequest) (state.Template, error) {
	if _, err := findTenant(r, tenant, tenant); err != nil {
		return state.Template{}, err
	}
	workload, err := state.Workloads.Find(r, tenant, request.Workload)
	if err != nil {
		return state.Template{}, err
	}
	keys, err := keysFor(r, tenant, request)
	if err != nil {
		return state.Template{}, err
	}
	added := request.additions(workload.Spec)
	if workload.Spec, err = withKeys(workload, keys); err != nil {
		return state.Template{}, err
	}
	if workload.Spec, err = workload.Spec.WithEnvironment(request.Environment); err != nil {
		return state.Template{}, err
	}
	template, err := c.site.Template(r, tenant, workload, request.Volumes...)
	template.Count, template.Instance.Added = request.Count, added
	template.Instance.Name, template.Instance.Labels = request.Name, request.Labels
	template.Instance.Network, template.Instance.DNSName = request.Network, request.DNSName
	return template, err
}

// withKeys adds SSH keys to the recipe of a workload.
func withKeys(workload cluster.Workload, keys []string) (cluster.WorkloadSpec, error) {
	spec := workload.Spec
	if len(keys) > 0 && spec.Kind != cluster.KindVM {
		return spec, fmt.Errorf("workload %q: %w: SSH keys are for virtual machines, and its instances are of kind %s", workload.Name, cluster.ErrInvalid, spec.Kind)
	}
	spec.SSHKeys = slices.Concat(spec.SSHKeys, keys)
	if len(spec.SSHKeys) > cluster.MaxSSHKeys {
		return spec, fmt.Errorf("workload %q: %w: with its own SSH keys there are %d, and a virtual machine has at most %d", workload.Name, cluster.ErrInvalid, len(spec.SSHKeys), cluster.MaxSSHKeys)
	}
	return spec, nil
}
