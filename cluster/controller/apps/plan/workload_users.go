package plan

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// workloadUsers says who runs a tenant's workloads, as seen from one request.
type workloadUsers struct {
	own     map[string]bool   // ids of the workloads that its services, jobs and projects run
	foreign map[string]string // by workload id, a service or job of another project that runs it
}

// usersOf takes the request's services and jobs ("service NAME", "job NAME") and its projects.
func usersOf(r store.Reader, tenant string, listed, projects map[string]bool) workloadUsers {
	u := workloadUsers{own: map[string]bool{}, foreign: map[string]string{}}
	note := func(owner, project, workload string) {
		switch {
		case listed[owner], project != "" && projects[project]:
			u.own[workload] = true
		case project != "":
			u.foreign[workload] = owner + " of the manifest named " + project
		}
	}
	for s := range state.Services.By(r, state.ByTenant, tenant) {
		note("service "+s.Name, s.Spec.Project, s.Current.Workload)
	}
	for j := range state.Jobs.By(r, state.ByTenant, tenant) {
		note("job "+j.Name, j.Spec.Project, j.Recipe.Workload)
	}
	return u
}

// replacedBy returns the workload that a recipe would change; false if there is none.
func replacedBy(r store.Reader, recipe cluster.Workload) (cluster.Workload, bool) {
	old, err := state.Workloads.Find(r, recipe.Tenant, recipe.Name)
	return old, err == nil && old.Tenant == recipe.Tenant && len(state.Differences(old.Spec, recipe.Spec)) > 0
}

// check refuses a recipe that would change a workload which only others use.
func (u workloadUsers) check(r store.Reader, recipe cluster.Workload) error {
	old, replaced := replacedBy(r, recipe)
	if !replaced || u.own[old.ID] {
		return nil
	}
	user := u.foreign[old.ID]
	for i := range state.Instances.InScope(r, old.Tenant, state.ByWorkload, old.ID) {
		if i.Service == "" && i.Job == "" && i.Desired != cluster.WantDeleted {
			user = "instance " + i.Name
			break
		}
	}
	for batch := range state.Batches.By(r, state.ByTenant, recipe.Tenant) {
		if i := batch.Template; user == "" && i.Workload == old.ID && i.Service == "" && i.Job == "" {
			user = "instance " + batch.InstanceName(batch.Unfolded)
		}
	}
	if user == "" {
		return nil
	}
	return state.Conflictf("workload %s exists with other values, and %s uses it; give this one another name, or use --take-over to replace it", recipe.Name, user)
}

// checkRecipe refuses the recipe of one service or job as a plan would. The owner is "service NAME"
// or "job NAME".
func checkRecipe(r store.Reader, owner string, recipe cluster.Workload) error {
	if old, replaced := replacedBy(r, recipe); !replaced || old.Project != "" && old.Project == recipe.Project {
		return nil
	}
	return usersOf(r, recipe.Tenant, map[string]bool{owner: true}, map[string]bool{recipe.Project: true}).check(r, recipe)
}
