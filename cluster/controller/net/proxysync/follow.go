package proxysync

import (
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// outdated names the parts of the model that the next round must recompute.
type outdated struct {
	routes, internal bool
	services         map[string]bool // their backends, by id
}

func (o outdated) any() bool { return o.routes || o.internal || len(o.services) > 0 }

func watched() []string {
	return []string{
		state.Ingress.Name(), state.Domains.Name(), state.HostCertificates.Name(), state.Secrets.Name(), state.Tenants.Name(),
		state.Services.Name(), state.Instances.Name(), state.Subnets.Name(), state.Nodes.Name(), state.Pools.Name(), state.Restorations.Name(),
	}
}

// follow marks the parts of the model that a commit invalidates, and reports whether a round is
// due. It runs for every change of an instance, so it avoids copying rows.
func (l *leader) follow(commit store.Commit) (due bool) {
	for _, after := range state.Restorations.PeekChanges(commit) {
		l.sweep = after == nil // a restore of the store has completed
	}
	if commit.Resync || l.sweep {
		l.resync(l.env.Store.Latest())
		return true
	}
	for before, after := range changes(state.Instances.Table, commit) {
		if _, routed := l.model.routes.services[after.Service]; routed || after.Routed {
			l.outdated.services[after.Service] = true
		}
		if _, routed := l.model.routes.services[before.Service]; routed {
			l.outdated.services[before.Service] = true
		}
		l.outdated.internal = l.outdated.internal || before.Underlay != after.Underlay
	}
	for before, after := range changes(state.Subnets, commit) {
		if len(after.Links) > 0 {
			l.links.subnets[after.ID] = true
		}
		due = due || l.links.full[after.ID] || !slices.Equal(before.Links, after.Links)
	}
	for before, after := range changes(state.Services.Table, commit) {
		if _, routed := l.model.routes.services[after.ID]; routed {
			l.outdated.services[after.ID] = true
		}
		l.outdated.routes = l.outdated.routes || !sameRoutes(before, after) || l.model.routes.asking[max(before.Tenant, after.Tenant)] && !sameNames(before, after)
		l.outdated.routes = l.outdated.routes || !slices.Equal(state.IngressPortsOf(before), state.IngressPortsOf(after))
		due = due || l.links.full[before.Subnet] // the service may now reserve fewer addresses
	}
	for range state.Pools.PeekChanges(commit) {
		l.outdated.internal = true
	}
	for range state.Ingress.PeekChanges(commit) {
		due = true
	}
	l.outdated.routes = l.outdated.routes || l.concernsRoutes(commit)
	return l.followNodes(commit) || due || l.outdated.any()
}

// concernsRoutes reports whether a commit changes the domains, certificates or quotas of routes.
func (l *leader) concernsRoutes(commit store.Commit) bool {
	for before, after := range changes(state.Domains.Table, commit) {
		if before.ID != "" && !before.Pending || after.ID != "" && !after.Pending {
			return true
		}
	}
	for before, after := range changes(state.HostCertificates, commit) {
		if before.Chain != after.Chain || before.Challenge != after.Challenge || before.Tenant != after.Tenant {
			return true
		}
	}
	for before, after := range changes(state.Secrets.Table, commit) {
		if secrets := l.model.routes.secrets; secrets[secretName{before.Tenant, before.Name}] || secrets[secretName{after.Tenant, after.Name}] {
			return true
		}
	}
	for before, after := range changes(state.Tenants, commit) {
		if before.Quota.Requests != after.Quota.Requests {
			return true
		}
	}
	return false
}

func (l *leader) followNodes(commit store.Commit) (due bool) {
	for before, after := range changes(state.Nodes, commit) {
		if capable(*after) && !capable(*before) { // it may have been deleted while it ran a proxy
			l.strays[after.ID] = true
		}
		if !slices.Equal(before.Addresses, after.Addresses) || !slices.Equal(before.Underlay, after.Underlay) {
			l.outdated.internal = true
		}
		due = due || after.ID == "" || missing(*before) != missing(*after) || capable(*before) != capable(*after) ||
			hasBrokenTunnel(*before) != hasBrokenTunnel(*after)
	}
	return due
}

// resync invalidates the whole model. It is the only scan of all instances.
func (l *leader) resync(view store.Reader) {
	l.outdated.routes, l.outdated.internal = true, true
	for id := range l.model.routes.services {
		l.outdated.services[id] = true
	}
	for i := range state.Instances.All(view) {
		if i.Routed {
			l.outdated.services[i.Service] = true
		}
	}
	for subnet := range state.Subnets.All(view) {
		if len(subnet.Links) > 0 {
			l.links.subnets[subnet.ID] = true
		}
	}
	for node := range state.Nodes.All(view) {
		if l.sweep && capable(node) && !missing(node) {
			l.strays[node.ID] = true
		}
	}
	l.sweep = false
}

// sameRoutes reports whether two versions of a service resolve to the same routes.
func sameRoutes(a, b *cluster.Service) bool {
	if len(a.Spec.Routes)+len(b.Spec.Routes) == 0 {
		return true
	}
	return a.Deleting == b.Deleting && a.Spec.Project == b.Spec.Project && defaultPort(a.Current.Spec) == defaultPort(b.Current.Spec) &&
		slices.EqualFunc(a.RoutesInForce(), b.RoutesInForce(), cluster.Route.Equal) && maps.Equal(a.FormerCertificates, b.FormerCertificates) &&
		!slices.ContainsFunc(a.Spec.Routes, func(r cluster.Route) bool { return !maps.Equal(revisionsOf(a, r), revisionsOf(b, r)) })
}

// sameNames reports whether forward_auth finds two versions of a service alike.
func sameNames(a, b *cluster.Service) bool {
	return a.Name == b.Name && a.Deleting == b.Deleting && a.Spec.Project == b.Spec.Project && slices.Equal(a.Spec.Aliases, b.Spec.Aliases)
}

// changes is PeekChanges with a zero row in place of an absent one.
func changes[T any](table *store.Table[T], commit store.Commit) func(yield func(before, after *T) bool) {
	return func(yield func(before, after *T) bool) {
		for before, after := range table.PeekChanges(commit) {
			if before == nil {
				before = new(T)
			}
			if after == nil {
				after = new(T)
			}
			if !yield(before, after) {
				return
			}
		}
	}
}
