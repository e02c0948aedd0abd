package grant

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// User is a service, a job or an instance that uses a grant.
type User struct{ Kind, Name string }

// Users returns the services and jobs that use a grant or may roll back to it, followed by its
// other instances.
func Users(r store.Reader, g cluster.Grant) (users []User) {
	listed := map[string]bool{}
	for kind, owner := range state.RecipeUsers(r, g.Tenant, func(spec cluster.WorkloadSpec) bool { return uses(spec, g) }) {
		listed[owner.ID], users = true, append(users, User{kind, owner.Name})
	}
	for i := range instancesOf(r, g) {
		if !listed[i.Service] && !listed[i.Job] {
			users = append(users, User{"instance", i.Name})
		}
	}
	sorting.Sort(users, func(a, b User) int { return cmp.Or(cmp.Compare(b.Kind, a.Kind), cmp.Compare(a.Name, b.Name)) })
	return users
}

func uses(spec cluster.WorkloadSpec, g cluster.Grant) bool {
	return slices.Contains(spec.Grants(), g.Name)
}

// instancesOf yields the instances that use a grant, including those that are still in a batch.
func instancesOf(r store.Reader, g cluster.Grant) iter.Seq[cluster.Instance] {
	return func(yield func(cluster.Instance) bool) {
		parts := []iter.Seq[cluster.Instance]{state.Instances.By(r, state.ByTenant, g.Tenant)}
		for batch := range state.Batches.By(r, state.ByTenant, g.Tenant) {
			parts = append(parts, batch.Instances(batch.Unfolded))
		}
		for _, part := range parts {
			for i := range part {
				if uses(i.Spec, g) && !yield(i) {
					return
				}
			}
		}
	}
}

// maxListed is how many users or nodes a message names.
const maxListed = 5

func list(users []User) string {
	var titles []string
	for _, u := range users[:min(len(users), maxListed)] {
		titles = append(titles, u.Kind+" "+u.Name)
	}
	if more := len(users) - maxListed; more > 0 {
		titles = append(titles, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(titles, ", ")
}
