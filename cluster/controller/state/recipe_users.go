package state

import (
	"iter"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// RecipeUsers yields the services and jobs that may yet create instances from a matching recipe,
// each with its kind: service or job.
func RecipeUsers(r store.Reader, tenant string, uses func(cluster.WorkloadSpec) bool) iter.Seq2[string, Meta] {
	return func(yield func(string, Meta) bool) {
		for service := range Services.By(r, ByTenant, tenant) {
			mayReturn := service.Previous != nil && service.Rollout.State != cluster.RolloutComplete && service.Rollout.State != cluster.RolloutRolledBack
			used := !service.Deleting && (uses(service.Current.Spec) || mayReturn && uses(service.Previous.Spec))
			if used && !yield("service", Meta{ID: service.ID, Tenant: tenant, Name: service.Name}) {
				return
			}
		}
		for job := range Jobs.By(r, ByTenant, tenant) {
			if !job.Deleting && uses(job.Recipe.Spec) && !yield("job", Meta{ID: job.ID, Tenant: tenant, Name: job.Name}) {
				return
			}
		}
	}
}
