package route

import (
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Set replaces the routes of a service. After an error, the caller must abort the transaction.
func Set(tx store.Tx, s *cluster.Service, routes []cluster.Route) error {
	routes = cluster.StoredRoutes(routes)
	var problems cluster.Problems
	if problems.AddRoutes("routes", routes); len(problems) > 0 {
		return problems.Err()
	}
	if s.Deleting {
		return state.Conflictf("it is being deleted")
	}
	old := *s
	s.Spec.Routes = routes
	Carry(old, s)
	if err := state.Services.Update(tx, *s); err != nil {
		return err
	}
	return Admit(tx, old, *s)
}

// Admit checks the routes of a service that the transaction has added or updated; old is zero for a
// new one. Storing the service has charged the quota, and has written the tenant's usage row, which
// serializes this check with the tenant's other requests. A missing domain, secret or ingress is
// not an error: the route waits for it.
func Admit(tx store.Tx, old, s cluster.Service) error {
	var problems cluster.Problems
	var added []cluster.Route
	for n, r := range s.Spec.Routes {
		kept := slices.ContainsFunc(old.Spec.Routes, r.Equal)
		if !kept {
			added = append(added, r)
		}
		// A rollback may have left a route without a port. That must not block other changes.
		problems.AddIf(lacksPort(r, s) && !(kept && lacksPort(r, old)), fmt.Sprintf("routes[%d].port", n),
			"is needed for %s, because workload %s has neither a health check with a port nor exactly one TCP port; set the route's port",
			r.Name(), s.Current.Name)
	}
	if len(problems) > 0 || len(added) == 0 {
		return problems.Err()
	}
	for _, r := range added {
		if err := checkRivals(tx, s, r); err != nil {
			return err
		}
	}
	return state.CheckRoomForLinks(tx, s)
}

func lacksPort(r cluster.Route, s cluster.Service) bool {
	return r.Redirect == "" && r.PortOf(s.Current.Spec) == 0
}

// checkRivals refuses a route that conflicts with one of another service of the tenant. Services of
// one project may conflict, because they are written one at a time, and one apply must be able to
// move a host between them. [Resolve] breaks the tie meanwhile.
func checkRivals(r store.Reader, s cluster.Service, wanted cluster.Route) error {
	for other := range state.Services.By(r, state.ByHost, wanted.Host) {
		if other.Tenant != s.Tenant || other.ID == s.ID || other.Deleting || s.Spec.Project != "" && other.Spec.Project == s.Spec.Project {
			continue
		}
		for _, held := range other.Spec.Routes {
			switch {
			case held.Host != wanted.Host:
			case held.Path == wanted.Path:
				return state.Conflictf("service %s has route %s; remove it there first, or choose another host or path", other.Name, held.Name())
			case held.Certificate != wanted.Certificate:
				return state.Conflictf("service %s serves %s with %s, and a host has one certificate; use the same, or choose another host",
					other.Name, held.Host, certificateText(held.Certificate))
			}
		}
	}
	return nil
}

// certificateText describes the value of Route.Certificate.
func certificateText(certificate string) string {
	switch certificate {
	case "":
		return "a certificate that the cluster orders"
	case cluster.NoCertificate:
		return "`certificate: none`"
	}
	return "the certificate in secret " + certificate
}
