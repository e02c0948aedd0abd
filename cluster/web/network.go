package web

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// maxMapped is how many instances the map draws. The list has the rest.
const maxMapped = 120

func (s *Site) networkRoutes() { s.everywhere("/network", networkMap) }

type subnet struct {
	api.CNCI
	TenantName, NodeName string
	Others               []otherCNCI // those of the subnet that do not serve
	ExternalIPs          []api.ExternalIP
	Hosts                []host
}

type otherCNCI struct {
	api.CNCI
	NodeName string
}

type host struct {
	instanceRow
	Published  []nouns.PortRange // its service's, and its own
	ServiceIPs []netip.Addr
}

func networkMap(r *request) (page, error) {
	ctx := r.Context()
	cncis, err := r.Client.CNCIs(ctx)
	if err != nil {
		return page{}, err
	}
	var instances api.List[api.Instance]
	var external []api.ExternalIP
	var services []api.Service
	if r.Tenant.ID != "" { // the cluster's page is a list of subnets
		if instances, err = r.Client.SearchInstances(ctx, client.InstanceFilter{}, client.Query{Limit: maxMapped}); err != nil {
			return page{}, err
		}
		if external, err = r.Client.ExternalIPs(ctx); err != nil {
			return page{}, err
		}
		if slices.ContainsFunc(instances.Items, func(i api.Instance) bool { return i.Service != "" }) {
			if services, err = r.Client.Services(ctx); err != nil {
				return page{}, err
			}
		}
	}
	ways := map[string]serviceWays{}
	for _, s := range services {
		ways[s.Name] = serviceWays{s, nouns.PortRanges(s.Ports)}
	}
	var ids []string
	for _, c := range cncis {
		if r.Caller.Operator {
			ids = append(ids, c.Tenant, c.Node)
		}
	}
	names, rows := r.names(ids...), r.instanceRows(instances.Items)
	others := map[string][]otherCNCI{}
	for _, c := range cncis {
		if c.Standby {
			others[c.Subnet] = append(others[c.Subnet], otherCNCI{c, names[c.Node]})
		}
	}
	serving := slices.DeleteFunc(cncis, func(c api.CNCI) bool { return c.Standby })
	subnets := mapped(serving, func(c api.CNCI) subnet {
		s := subnet{CNCI: c, TenantName: cmp.Or(r.Tenant.Name, names[c.Tenant], c.Tenant), NodeName: names[c.Node], Others: others[c.Subnet]}
		s.Reason = named(cmp.Or(c.Outage, c.Reason), names)
		for _, row := range rows {
			if row.Subnet == c.Subnet {
				s.Hosts = append(s.Hosts, host{row, slices.Concat(ways[row.Service].Ranges, nouns.PortRanges(row.Ports)), ways[row.Service].ExternalIPs})
			}
		}
		for _, ip := range external {
			if slices.ContainsFunc(s.Hosts, func(h host) bool { return h.ID == ip.InstanceID || ip.ServiceID != "" && h.Service == ip.Service }) {
				s.ExternalIPs = append(s.ExternalIPs, ip)
			}
		}
		return s
	})
	sorting.Sort(subnets, func(a, b subnet) int {
		return cmp.Or(cmp.Compare(a.TenantName, b.TenantName), a.Prefix.Addr().Compare(b.Prefix.Addr()))
	})
	return page{
		template: "network.html",
		Title:    "Network",
		Command:  r.command("list", "cncis"),
		Data: struct {
			Subnets []subnet
			Omitted int
		}{subnets, max(instances.Total-len(rows), 0)},
		watch: []string{api.ChangeInstance, api.ChangeCNCI, api.ChangeExternalIP, "service"},
	}, nil
}
