package nodes

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// cnciMoves has the node of a tenant's CNCI evacuated, while its instance stays where it is.
func cnciMoves(ctx context.Context, t *bat.T) {
	usable := t.NeedNodes(ctx, 2)
	tenant, other := t.Tenant(ctx), t.Tenant(ctx)
	server := t.Cluster.Container("server", "exec httpd -f -h /tmp")
	server.Requirements.Node = usable[0].ID
	server.Ports = []api.PortSpec{{Port: 80}}
	web := tenant.Launch(ctx, server, "web")
	lent := attached(ctx, t, tenant, web)
	before := tenant.CNCI(ctx)
	emptied(ctx, t, before.Node)
	after := before
	t.Until(ctx, moveTime, "the CNCI is on another node", func(ctx context.Context) (bool, string) {
		after = tenant.CNCI(ctx)
		return after.Node != before.Node && after.State == cluster.Active && after.Underlay != "", fmt.Sprintf("%s on %s %s", after.State, after.Node, after.Reason)
	})
	tenant.Probe(ctx,
		bat.Step{Name: "the CNCI answers", Script: `within 10 ping -c 1 -W 2 "$gateway"`},
		bat.Works("it knows the name of the instance", `resolves web "$gateway" `+web.Addresses[0].String()))
	for _, one := range lent {
		tenant.ExternalIPIn(ctx, one, cluster.ExternalMapped)
		// By IPv6 a CNCI that has just come has to hear of the underlay's first.
		other.Probe(ctx, bat.Step{Name: fmt.Sprintf("the external IP %s is reached at the new CNCI", one.Address), Script: fmt.Sprintf("within 40 reaches %s 80", one.Address)})
	}
	now := tenant.Get(ctx, web.ID)
	if now.State != cluster.Active || now.Generation != web.Generation || now.Node != web.Node {
		t.Errorf("the instance was active on %s in generation %d and is %s on %s in %d", web.Node, web.Generation, now.State, now.Node, now.Generation)
	}
	if len(now.Ports) != 1 || now.Ports[0].Host != after.Underlay || now.Ports[0].Published != web.Ports[0].Published {
		t.Errorf("its port was %+v and is %+v, expected the same at %s", web.Ports, now.Ports, after.Underlay)
	}
	events, err := tenant.API.Events(ctx, client.EventFilter{})
	t.Need(err, "list events")
	for _, event := range events {
		if event.Severity == cluster.Error {
			t.Errorf("there is an error event: %s: %s", event.Reason, event.Message)
		}
	}
}

// attached gives an instance an external IP of each family of which a pool has one.
func attached(ctx context.Context, t *bat.T, tenant *bat.Tenant, instance api.Instance) (lent []api.ExternalIP) {
	for name, family := range map[string]func(netip.Addr) bool{"IPv4": netip.Addr.Is4, "IPv6": netip.Addr.Is6} {
		pool := t.FreePool(ctx, family)
		if pool == "" {
			t.NotCheckedf("external %s addresses, because none is available", name)
			continue
		}
		lent = append(lent, tenant.Lend(ctx, pool, instance))
	}
	return lent
}
