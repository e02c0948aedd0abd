package web

import (
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// nounRoutes registers the pages and forms of the resources that tenants own besides instances.
func (s *Site) nounRoutes() {
	s.projectRoutes()
	s.serviceRoutes()
	s.workloadRoutes()
	s.volumeRoutes()
	s.resizeRoutes()
	s.copyRoutes()
	s.repositoryRoutes()
	s.restoreRoutes()
	s.deletionRoutes()
	s.moveRoutes()
	s.jobRoutes()
	s.imageRoutes()
	s.sshKeyRoutes()
	s.grantRoutes()
	s.secretRoutes()
	s.registryLoginRoutes()
	s.externalIPRoutes()
	s.securityGroupRoutes()
	s.ingressRoutes()
	s.channelRoutes()
}

// form registers a form of a tenant and its action at one address.
func (s *Site) form(pattern string, form draw, do func(r *request) (outcome, error)) {
	s.page("/t/{tenant}"+pattern, form)
	s.action("/t/{tenant}"+pattern, do, form)
}

// suggestedInstances returns the first names for a field that takes any instance's name.
func (r *request) suggestedInstances() ([]string, error) {
	found, err := r.Client.SearchInstances(r.Context(), client.InstanceFilter{}, client.Query{Limit: pageSize})
	return mapped(found.Items, func(i api.Instance) string { return i.Name }), err
}

// quotaLeft returns how much of a quota the tenant can still use, or -1 if it is unlimited or
// unknown. The API enforces it; forms only tell it in advance.
func (r *request) quotaLeft(name string) int {
	quota, _ := r.Client.Quota(r.Context(), r.Tenant.ID)
	if used, limit, limited := quotaOf(quota, name); limited {
		return max(int(limit-used), 0)
	}
	return -1
}

// An option is an item in a select element.
type option struct{ Ref, Title string }

func (n *nounPages) options(items []any) []option {
	return mapped(items, func(item any) option {
		if n.shared(item) {
			return option{n.ref(item), n.Name(item) + " (public)"}
		}
		return option{n.ref(item), n.Name(item)}
	})
}
