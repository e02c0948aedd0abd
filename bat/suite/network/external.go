package network

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// webPort is what the server of these tests listens on; a process may not have the lower ones.
const webPort = 8080

// server is a workload that answers on webPort.
func server(t *bat.T) api.CreateWorkload {
	return t.Cluster.WithBusybox(t.Recipe("server", fmt.Sprintf("exec busybox httpd -f -p %d -h /tmp", webPort)))
}

func externalIP(ctx context.Context, t *bat.T)   { externalIPOf(ctx, t, netip.Addr.Is4) }
func externalIPv6(ctx context.Context, t *bat.T) { externalIPOf(ctx, t, netip.Addr.Is6) }

// externalIPOf judges the life of an external IP of a family.
func externalIPOf(ctx context.Context, t *bat.T, family func(netip.Addr) bool) {
	pool := freePool(ctx, t, family)
	blue, green := t.Tenant(ctx), t.Tenant(ctx)
	recipe := server(t)
	recipe.Ports = []api.PortSpec{{Port: webPort, Address: cluster.AtExternalIP, Published: lowPort}}
	web := blue.Launch(ctx, recipe, "web")
	lent := blue.Lend(ctx, pool, web)
	if shown := blue.Get(ctx, web.ID); len(shown.ExternalIPs) != 1 || shown.ExternalIPs[0] != lent.Address {
		t.Errorf("the instance shows the external IPs %v, expected %s", shown.ExternalIPs, lent.Address)
	}
	if !family(lent.Address) {
		t.Errorf("%s of pool %s is of another family than the pool's", lent.Address, pool)
	}
	behind := web.Addresses[slices.IndexFunc(web.Addresses, family)]
	// A CNCI that has just come has to hear of the underlay's IPv6.
	reached := bat.Step{Name: "the external IP is reached, and the port that is published on it", Script: fmt.Sprintf("within 40 reaches %s %d && ping -c 1 -W 2 %s && reaches %s %d", lent.Address, webPort, lent.Address, lent.Address, lowPort)}
	green.Probe(ctx, reached,
		bat.Step{Name: "the private address is not reached", Script: fmt.Sprintf("! reaches %s %d", behind, webPort)})
	blue.Probe(ctx, reached)
	if t.Cluster.Local(ctx) {
		answers(ctx, t, api.PublishedPort{Host: lent.Address.String(), Published: webPort})
	}
	_, err := blue.API.DetachExternalIP(ctx, lent.Address.String())
	t.Need(err, "detach %s", lent.Address)
	blue.ExternalIPIn(ctx, lent, cluster.ExternalReserved)
	green.Probe(ctx, bat.Step{Name: "detached, it is not reached", Script: fmt.Sprintf("! reaches %s %d && ! ping -c 1 -W 1 %s", lent.Address, webPort, lent.Address)})
	events := blue.Reasons(ctx, client.EventFilter{})
	if events["Mapped"] != 1 || events["Unmapped"] != 1 {
		t.Errorf("%d events Mapped and %d Unmapped, expected one of each", events["Mapped"], events["Unmapped"])
	}
}

func externalIPOfTheDeleted(ctx context.Context, t *bat.T) {
	pool := freePool(ctx, t, netip.Addr.Is4)
	tenant := t.Tenant(ctx)
	one := tenant.Sleepers(ctx, "one")[0]
	lent := tenant.Lend(ctx, pool, one)
	tenant.Delete(ctx, one)
	tenant.ExternalIPIn(ctx, lent, cluster.ExternalReserved)
	two := tenant.Sleepers(ctx, "two")[0]
	_, err := tenant.API.AttachExternalIP(ctx, lent.Address.String(), two.ID)
	t.Need(err, "attach %s to another instance", lent.Address)
	tenant.ExternalIPIn(ctx, lent, cluster.ExternalMapped)
}

// freePool names a pool of a family that has an address left; without one the test is skipped.
func freePool(ctx context.Context, t *bat.T, family func(netip.Addr) bool) string {
	pool := t.FreePool(ctx, family)
	if pool == "" {
		t.Skipf("no pool of that address family has a free external IP; add one with `ciao create pool`")
	}
	return pool
}
