package usecase

import (
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// additions records what the request adds to a workload. Its keys follow the workload's.
func (r InstanceRequest) additions(workload cluster.WorkloadSpec) *cluster.Additions {
	added := &cluster.Additions{Variables: slices.Sorted(maps.Keys(r.Environment)), SSHKeyNames: r.SSHKeyNames}
	for n := range r.SSHKeys {
		added.SSHKeys = append(added.SSHKeys, len(workload.SSHKeys)+n)
	}
	return added
}

// CreatedWith returns the variables and SSH keys of the request that created an instance. If it has
// no record of those, it returns the ones that its workload lacks.
func (c *Controller) CreatedWith(i cluster.Instance) (environment map[string]string, keys, keyNames []string) {
	if i.Service != "" || i.Job != "" {
		return nil, nil, nil
	}
	added := i.Added
	if added == nil {
		workload, _ := state.Workloads.Get(c.store.Latest(), i.Workload) // a restored one may have none
		added = inferAdditions(i.Spec, workload.Spec)
	}
	// A record from a backup may refer to values that do not exist.
	environment = map[string]string{}
	for _, name := range added.Variables {
		if value, found := i.Spec.Environment[name]; found {
			environment[name] = value
		}
	}
	for n, key := range i.Spec.SSHKeys {
		if slices.Contains(added.SSHKeys, n) {
			keys = append(keys, key)
		}
	}
	return environment, keys, added.SSHKeyNames
}

func inferAdditions(instance, workload cluster.WorkloadSpec) *cluster.Additions {
	var added cluster.Additions
	for name, value := range instance.Environment {
		if inherited, found := workload.Environment[name]; !found || inherited != value {
			added.Variables = append(added.Variables, name)
		}
	}
	for n, key := range instance.SSHKeys {
		if n >= len(workload.SSHKeys) || workload.SSHKeys[n] != key {
			added.SSHKeys = append(added.SSHKeys, n)
		}
	}
	return &added
}
