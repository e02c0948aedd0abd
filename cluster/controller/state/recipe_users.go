package state

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
)

// RecipeUser names a service or job that may yet create instances from a matching recipe, as
// "job NAME". It is empty if there is none.
func RecipeUser(r store.Reader, tenant string, uses func(cluster.WorkloadSpec) bool) string {
	for service := range Services.By(r, ByTenant, tenant) {
		mayReturn := service.Previous != nil && service.Rollout.State != cluster.RolloutComplete && service.Rollout.State != cluster.RolloutRolledBack
		if !service.Deleting && (uses(service.Current.Spec) || mayReturn && uses(service.Previous.Spec)) {
			return "service " + service.Name
		}
	}
	for job := range Jobs.By(r, ByTenant, tenant) {
		if !job.Deleting && uses(job.Recipe.Spec) {
			return "job " + job.Name
		}
	}
	return ""
}
