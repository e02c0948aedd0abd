package securitygroup

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// routesTo returns the routes whose requests the ingress sends to the connection's port of a
// service.
func (c connection) routesTo(r store.Reader, tenant, service string) []route.Resolved {
	if service == "" || c.protocol != cluster.TCP || !route.Settings(r).Enabled() {
		return nil
	}
	return slices.DeleteFunc(route.Of(r, tenant), func(one route.Resolved) bool {
		return one.Service.ID != service || one.Refusal != "" || one.Port != int(c.port)
	})
}

// withRoutes adds the routes to an answer about a direct connection. They decide the verdict only
// for an outside sender, and only if the question names no published port or external IP.
func (c connection) withRoutes(a Answer, from end, routes []route.Resolved) Answer {
	if len(routes) == 0 || a.Allowed && !from.outside.IsValid() {
		return a
	}
	var all []string
	admitted := false
	for _, one := range routes {
		clients := "everybody"
		if len(one.Allow) > 0 {
			clients = "only " + strings.Join(one.Allow, ", ")
		}
		all = append(all, fmt.Sprintf("route %s admits %s", one.URL(), clients))
		admitted = admitted || admits(one.Route, from.outside)
	}
	bypass := fmt.Sprintf("the ingress reaches port %d regardless of security groups: %s", c.port, strings.Join(all, "; "))
	switch {
	case !admitted || !c.needsForwarding:
		a.Reason += "; " + bypass
	case a.Allowed:
		a.Reason = bypass + "; for a direct connection, " + a.Reason
	default:
		a.Allowed, a.Reason = true, bypass+"; a direct connection is refused, because "+a.Reason
	}
	return a
}

// admits reports whether a route's allow list lets a client use it.
func admits(r cluster.Route, client netip.Addr) bool {
	return len(r.Allow) == 0 || slices.ContainsFunc(r.Allow, func(text string) bool {
		prefix, err := cluster.ParseClientPrefix(text)
		return err == nil && prefix.Contains(client)
	})
}
