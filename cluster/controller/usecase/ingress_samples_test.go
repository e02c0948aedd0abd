package usecase

import (
	"errors"
	"net/netip"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, tenant string) error {
		const node = "bbbbbbbb-0000-4000-8000-0000000000d0"
		now := time.Now().UTC()
		service := cluster.Service{ID: "bbbbbbbb-0000-4000-8000-0000000000d1", Name: "routed", Tenant: tenant, Deleting: true, Created: now}
		service.Spec.Routes = []cluster.Route{
			{Host: "api.example.org", Path: "/v1", Port: 9000, Protocol: cluster.RouteH2C, Allow: []string{"10.8.0.0/16"}, Certificate: "password"},
			{Host: "www.example.org", Redirect: "example.org"},
		}
		return errors.Join(
			state.Services.Add(tx, service),
			state.Domains.Add(tx, cluster.Domain{ID: "bbbbbbbb-0000-4000-8000-0000000000d2", Name: "example.org", Tenant: tenant, Wildcard: true, Created: now}),
			state.Domains.Add(tx, cluster.Domain{
				ID: "bbbbbbbb-0000-4000-8000-0000000000d3", Name: "example.test", Tenant: tenant, Pending: true, Token: "token", Reason: "no record", Created: now,
			}),
			state.Ingress.Put(tx, cluster.Ingress{
				Nodes:          []string{node},
				Address:        netip.MustParseAddr("192.0.2.50"),
				Holder:         node,
				TrustedProxies: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/28")},
				AcceptedTerms:  true,
				Email:          "ops@example.org",
				ACMEDirectory:  "https://127.0.0.1:1/directory",
				ACMECA:         "not looked at",
				WebHost:        "cloud.example.org",
				WebElsewhere:   true,
				DNSHook:        true,
			}))
	})
}
