// Package route defines the rules of the ingress: who owns a name, which routes are served, and
// what operators and tenants may change. Start reading at [Resolve].
package route

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// Settings returns the configuration of the ingress, which is zero until an operator enables it.
func Settings(r store.Reader) cluster.Ingress {
	settings, _ := state.Ingress.Get(r, state.IngressKey)
	return settings
}

// Owner returns the longest active domain that covers a canonical host.
func Owner(r store.Reader, host string) (cluster.Domain, bool) {
	for name, more := host, true; more; _, name, more = strings.Cut(name, ".") {
		for d := range state.Domains.By(r, state.ByDomain, name) {
			return d, true
		}
	}
	return cluster.Domain{}, false
}

// Resolved is a route of a service, with the state derived from other rows.
type Resolved struct {
	// Route has its default port. All admitted routes of a host have the Certificate of the oldest.
	cluster.Route
	Service *cluster.Service
	Domain  cluster.Domain // zero with CauseNoDomain
	// Refusal is CauseNoDomain, CauseHostTaken or CauseNoPort if the route cannot be served.
	Refusal cluster.Cause
	Former  string // the secret that its host named as its certificate before, if any
	Holder  string // with CauseHostTaken: name of the tenant's service that has the host and path
}

// Declared returns the route as its service has it.
func (r Resolved) Declared() cluster.Route {
	routes := r.Service.Spec.Routes
	return routes[slices.IndexFunc(routes, func(own cluster.Route) bool { return own.Name() == r.Name() })]
}

// Admitted reports whether the route owns its host and path. A route without a port still does:
// otherwise its requests would fall through to a route with a shorter path, and bypass its Allow.
func (r Resolved) Admitted() bool { return r.Refusal == "" || r.Refusal == cluster.CauseNoPort }

// CertificateName is the name of the cluster.HostCertificate that the route needs. It is empty if
// the cluster orders none for it.
func (r Resolved) CertificateName() string {
	if !r.Admitted() || r.Certificate != "" {
		return ""
	}
	if _, parent, _ := strings.Cut(r.Host, "."); r.Domain.Wildcard && (r.Host == r.Domain.Name || parent == r.Domain.Name) {
		return "*." + r.Domain.Name
	}
	return r.Host
}

// Resolve returns the routes of a host, or all routes for state.AnyHost, sorted by host and path.
// Of two services with the same host and path, the older one gets it. It does not consider whether
// the ingress is enabled.
func Resolve(r store.Reader, host string) (all []Resolved) {
	services := sorting.Sorted(state.Services.By(r, state.ByHost, host), func(a, b cluster.Service) int {
		return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID))
	})
	type choice struct{ certificate, former string }
	web, holders, certificates := Settings(r).WebHost, map[string]string{}, map[string]choice{}
	for n := range services {
		s := &services[n]
		for _, one := range s.RoutesInForce() {
			if s.Deleting || host != state.AnyHost && one.Host != host {
				continue
			}
			resolved := Resolved{Route: one, Service: s}
			if one.Redirect == "" {
				resolved.Port = one.PortOf(s.Current.Spec)
			}
			domain, owned := Owner(r, one.Host)
			switch {
			case !owned || domain.Tenant != s.Tenant || one.Host == web:
				domain, resolved.Refusal = cluster.Domain{}, cluster.CauseNoDomain
			case holders[one.Name()] != "":
				resolved.Refusal, resolved.Holder = cluster.CauseHostTaken, holders[one.Name()]
			default:
				if lacksPort(one, *s) {
					resolved.Refusal = cluster.CauseNoPort
				}
				if _, decided := certificates[one.Host]; !decided {
					certificates[one.Host] = choice{one.Certificate, s.FormerCertificates[one.Host]}
				}
				holders[one.Name()], resolved.Certificate, resolved.Former = s.Name, certificates[one.Host].certificate, certificates[one.Host].former
			}
			resolved.Domain = domain
			all = append(all, resolved)
		}
	}
	sorting.SortStable(all, func(a, b Resolved) int { return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Path, b.Path)) })
	return all
}

// Issued returns the certificate that the cluster has ordered for a route. It may have no chain.
func (r Resolved) Issued(view store.Reader) (cluster.HostCertificate, bool) {
	if r.CertificateName() == "" {
		return cluster.HostCertificate{}, false
	}
	c, err := state.HostCertificates.Get(view, r.CertificateName())
	if err != nil || c.Tenant != r.Service.Tenant {
		return cluster.HostCertificate{}, false
	}
	return c, true
}
