package usecase

import (
	"reflect"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Kinds of changes that only watchers get who name them. The state of routes and of the ingress is
// derived from many rows, so such a change has no id and no object: it says to read again.
const (
	ChangeRoute   ChangeKind = "route"
	ChangeIngress ChangeKind = "ingress"
)

// ingressTables have no owner, so a tenant's watch of the store does not get their commits.
func ingressTables() []string {
	return []string{state.Ingress.Name(), state.IngressNodes.Name(), state.HostCertificates.Name()}
}

// ingressSources use max to pick a field of whichever of the two rows exists.
func ingressSources() []source {
	in := func(scope, tenant string) bool { return scope == Operator || scope == tenant }
	settings := func(store.Reader, string, cluster.Ingress, cluster.Ingress) bool { return true }
	return []source{
		signal(ChangeRoute, state.Services.Table, func(_ store.Reader, scope string, old, s cluster.Service) bool {
			return len(old.Spec.Routes) > 0 && in(scope, old.Tenant) || len(s.Spec.Routes) > 0 && in(scope, s.Tenant)
		}),
		signal(ChangeRoute, state.Instances.Table, func(r store.Reader, scope string, old, i cluster.Instance) bool {
			if old.Ready() == i.Ready() && old.State == i.State && slices.Equal(old.Answers, i.Answers) || max(old.Service, i.Service) == "" {
				return false
			}
			s, _ := state.Services.Get(r, max(old.Service, i.Service))
			return len(s.Spec.Routes) > 0 && in(scope, s.Tenant)
		}),
		signal(ChangeRoute, state.Domains.Table, func(_ store.Reader, scope string, old, d cluster.Domain) bool {
			return in(scope, max(old.Tenant, d.Tenant))
		}),
		signal(ChangeRoute, state.Secrets.Table, func(_ store.Reader, scope string, old, s cluster.Secret) bool {
			return in(scope, max(old.Tenant, s.Tenant))
		}),
		signal(ChangeRoute, state.HostCertificates, func(_ store.Reader, scope string, old, c cluster.HostCertificate) bool {
			return in(scope, old.Tenant) || in(scope, c.Tenant)
		}),
		signal(ChangeRoute, state.Ingress, settings),
		signal(ChangeRoute, state.IngressNodes, nodeDiffers),
		signal(ChangeIngress, state.Ingress, settings),
		signal(ChangeIngress, state.IngressNodes, func(r store.Reader, scope string, old, n cluster.IngressNode) bool {
			return scope == Operator && nodeDiffers(r, scope, old, n)
		}),
		signal(ChangeIngress, state.HostCertificates, func(_ store.Reader, scope string, old, c cluster.HostCertificate) bool {
			return scope == Operator && max(old.Tenant, c.Tenant) == "" // the web UI's
		}),
	}
}

// nodeDiffers ignores the challenges, and the subnets of other tenants.
func nodeDiffers(r store.Reader, scope string, old, n cluster.IngressNode) bool {
	if scope == Operator {
		old.Challenges, n.Challenges = nil, nil
		return !reflect.DeepEqual(old, n)
	}
	own := slices.Collect(state.Subnets.By(r, state.ByTenant, scope))
	return old.Connected != n.Connected || old.Problem != n.Problem ||
		slices.ContainsFunc(own, func(s cluster.Subnet) bool { return old.Subnets[s.ID] != n.Subnets[s.ID] })
}

// signal is a source that sends one empty change for a commit in which a row matters.
func signal[T any](kind ChangeKind, table *store.Table[T], matters func(r store.Reader, scope string, old, row T) bool) source {
	return source{kind, table, func(c *Controller, commit store.Commit, scope string) []Change {
		for row := range table.Changes(commit) {
			if matters(c.store.Latest(), scope, row.Old, row.New) {
				return []Change{{}}
			}
		}
		return nil
	}}
}
