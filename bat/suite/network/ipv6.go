package network

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/ciaocloud/ciao/bat"
)

// gateway6 is the IPv6 address of a tenant's CNCI in its subnet.
func gateway6(ctx context.Context, t *bat.T, tenant *bat.Tenant) string {
	prefix, err := netip.ParsePrefix(tenant.CNCI(ctx).Prefix6)
	t.Need(err, "the subnet's IPv6 prefix")
	return prefix.Masked().Addr().Next().String()
}

func ipv6(ctx context.Context, t *bat.T) {
	tenant := t.Tenant(ctx)
	one := tenant.Sleepers(ctx, "one")[0]
	there, gw := one.Addresses[1].String(), gateway6(ctx, t, tenant)
	tenant.Probe(ctx,
		bat.Step{Name: "there is one address besides the link-local one", Script: `[ "$(ip -6 addr show "$link" | grep -c 'inet6 f[cd]')" = 1 ]`},
		bat.Step{Name: "the default route is the CNCI", Script: `ip -6 route | grep -q '^default via ` + gw + ` '`},
		bat.Step{Name: "the gateway answers at once", Script: "ping -c 1 -W 2 " + gw},
		bat.Step{Name: "the neighbour answers at once", Script: "ping -c 1 -W 2 " + there},
		bat.Works("the neighbour answers with a packet in fragments", "ping -c 1 -W 2 -s 3000 "+there),
		bat.Step{Name: "the name has the address", Script: domain + fmt.Sprintf(`within 10 resolves one.$domain "$gateway" %s`, there)},
		bat.Step{Name: "the address has the name", Script: domain + fmt.Sprintf(`within 10 resolves %s "$gateway" one.$domain`, there)},
		bat.Step{Name: "the gateway's DNS answers over IPv6", Script: domain + fmt.Sprintf(`within 10 resolves one.$domain %s %s`, gw, there)})
}
