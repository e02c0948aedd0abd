package route

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Web returns the state of the web UI's route, if web.listen is ingress.
func (o *Observer) Web() (Status, bool) {
	if o.Settings.RoutedWebHost() == "" {
		return Status{}, false
	}
	r := Resolved{Route: cluster.Route{Host: o.Settings.WebHost}, Service: &cluster.Service{}}
	row, _ := r.Issued(o.view)
	certificate, issued := o.checkOrdered(row, row)
	nodes := o.checkNodesFor(func(n NodeStatus) string { return n.WebProblem })
	status := summarize(r, o.now, nodes, o.checkWebAtAddress(), certificate)
	status.Issued = issued
	return status, true
}

// checkWebAtAddress checks the web daemon of the floating address's holder, which gets all
// requests.
func (o *Observer) checkWebAtAddress() finding {
	for _, n := range o.Nodes {
		if n.HoldsAddress && n.WebProblem != "" {
			return waits(cluster.CauseNoIngress, "it is not served at the floating address, which an operator must repair: node %s: %s", n.Hostname, n.WebProblem)
		}
	}
	return finding{}
}

// AnnounceWebHost tells the tenant and the operators if a host that is about to become the web
// UI's has routes. The UI wins, because invitations and passwords go to that host in any case.
func AnnounceWebHost(tx store.Tx, host string) error {
	if host == "" {
		return nil
	}
	routes := Resolve(tx, host)
	at := slices.IndexFunc(routes, func(r Resolved) bool { return r.Refusal == "" })
	if at < 0 {
		return nil
	}
	tenant := routes[at].Service.Tenant
	event := func(to, format string, arguments ...any) error {
		return state.PutEvent(tx, cluster.Event{Severity: cluster.Warning, Tenant: to, Reason: "HostReserved", Message: fmt.Sprintf(format, arguments...)})
	}
	return errors.Join(
		event(tenant, "The routes of %s are no longer served, because it has become the host of the web UI; choose another, or ask an operator.", host),
		event("", "The host of web.url, %s, had routes of tenant %s, which are no longer served; change web.url to give it back.", host, tenant))
}
