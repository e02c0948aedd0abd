package bat

import (
	"context"
	"net/netip"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// FreePool names a pool with a free external IP of a family (netip.Addr.Is4 or Is6). It returns ""
// if there is none, and on a protected cluster, whose addresses belong to its users.
func (t *T) FreePool(ctx context.Context, family func(netip.Addr) bool) string {
	if why := t.protected(ctx); why != "" {
		t.Logf("external IPs are not used, because %s", why)
		return ""
	}
	pools, err := t.Cluster.Operator.Pools(ctx)
	t.Need(err, "list pools")
	for _, pool := range pools {
		if pool.Free > 0 && family(firstOf(pool)) {
			return pool.Name
		}
	}
	return ""
}

// firstOf is the first address of a pool, which says of which family all are.
func firstOf(pool api.Pool) netip.Addr {
	for _, text := range pool.Addresses {
		text, _, _ = strings.Cut(text, "/")
		if address, err := netip.ParseAddr(text); err == nil {
			return address
		}
	}
	return netip.Addr{}
}

// Lend attaches an external IP of a pool to an instance, and waits until it is mapped.
func (n *Tenant) Lend(ctx context.Context, pool string, instance api.Instance) api.ExternalIP {
	lent, err := n.API.CreateExternalIP(ctx, api.CreateExternalIP{Pool: pool, Instance: instance.ID})
	n.t.Need(err, "attach an external IP of pool %s", pool)
	return n.ExternalIPIn(ctx, lent, cluster.ExternalMapped)
}

// ExternalIPIn waits until an external IP is in a state.
func (n *Tenant) ExternalIPIn(ctx context.Context, lent api.ExternalIP, state cluster.ExternalIPState) api.ExternalIP {
	ctx, cancel := context.WithTimeout(ctx, n.t.Cluster.Scale(SettleTime))
	defer cancel()
	now, err := n.API.AwaitExternalIP(ctx, lent.Address.String(), state)
	n.t.Need(err, "wait until %s is %s", lent.Address, state)
	return now
}

// ReleaseExternalIPs returns all external IPs of a tenant without instances to their pools.
func (n *Tenant) ReleaseExternalIPs(ctx context.Context) {
	n.t.Need(releaseExternalIPs(ctx, n.API), "release external IPs")
}
