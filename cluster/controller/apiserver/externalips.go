package apiserver

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/status/attention"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

type updatePool struct {
	Named
	Matching
	Body api.UpdatePool
}

// Addressed is the part of an input that names an external IP.
type Addressed struct {
	Address string `path:"address" maxLength:"64"`
}

type oneExternalIP struct {
	ForTenant
	Addressed
}

type changeExternalIP struct {
	ForTenant
	Addressed
	Matching
}

type attachExternalIP struct {
	ForTenant
	Addressed
	Matching
	Body api.AttachExternalIP
}

func (s *Server) registerExternalIPs(to audiences) {
	const tag = "external-ips"
	cases := s.config.Controller
	handle(s, to.operators, operation("create-pool", http.MethodPost, "/pools", "Create a pool of external IPs (operator)", tag), s.createPool)
	handle(s, to.everybody, operation("list-pools", http.MethodGet, "/pools", "List the pools of external IPs", tag), s.listPools)
	handleTagged(s, to.everybody, operation("get-pool", http.MethodGet, "/pools/{ref}", "Show a pool", tag), s.getPool)
	handleThing(s, to.operators, operation("update-pool", http.MethodPatch, "/pools/{ref}", "Add addresses to a pool, or remove some (operator)", tag), s.updatePool, wholePool)
	handleEmpty(s, to.operators, operation("delete-pool", http.MethodDelete, "/pools/{ref}", "Delete a pool whose addresses are all free (operator)", tag),
		func(ctx context.Context, in *changeOfCluster) error {
			return cases.DeletePool(ctx, in.Ref, in.match()...)
		})

	handle(s, to.oneTenant, operation("create-external-ip", http.MethodPost, "/external-ips", "Reserve an address from a pool, and attach it if an instance or a service is named", tag), s.createExternalIP)
	handle(s, to.tenants, operation("list-external-ips", http.MethodGet, "/external-ips", "List the tenant's external IPs", tag), listing(cases.ExternalIPs, externalIPOf))
	handleThing(s, to.tenants, operation("get-external-ip", http.MethodGet, "/external-ips/{address}", "Show an external IP", tag),
		func(ctx context.Context, in *oneExternalIP) (usecase.ExternalIP, error) {
			return cases.ExternalIP(ctx, scopeOf(ctx), in.Address)
		}, externalIPOf)
	handleEmpty(s, to.tenants, operation("delete-external-ip", http.MethodDelete, "/external-ips/{address}", "Return a detached external IP to its pool", tag),
		func(ctx context.Context, in *changeExternalIP) error {
			return cases.DeleteExternalIP(ctx, scopeOf(ctx), in.Address, in.match()...)
		})
	handleThing(s, to.tenants, action("attach-external-ip", "/external-ips/{address}/attach", "Attach an external IP to an instance or a service", tag),
		func(ctx context.Context, in *attachExternalIP) (usecase.ExternalIP, error) {
			return cases.AttachExternalIP(ctx, scopeOf(ctx), in.Address, in.Body.Instance, in.match()...)
		}, externalIPOf)
	handleThing(s, to.tenants, action("detach-external-ip", "/external-ips/{address}/detach", "Detach an external IP; the tenant keeps it", tag),
		func(ctx context.Context, in *changeExternalIP) (usecase.ExternalIP, error) {
			return cases.DetachExternalIP(ctx, scopeOf(ctx), in.Address, in.match()...)
		}, externalIPOf)
}

func (s *Server) createPool(ctx context.Context, in *struct{ Body api.CreatePool }) (api.Pool, error) {
	var problems cluster.Problems
	prefixes := prefixesOf("addresses", in.Body.Addresses, &problems)
	if err := problems.Err(); err != nil {
		return api.Pool{}, err
	}
	created, err := s.config.Controller.CreatePool(ctx, in.Body.Name, prefixes)
	return wholePool(created), err
}

// prefixesOf reads ranges and single addresses.
func prefixesOf(path string, texts []string, problems *cluster.Problems) (prefixes []netip.Prefix) {
	for i, text := range texts {
		prefix, err := netip.ParsePrefix(text)
		if address, failure := netip.ParseAddr(text); failure == nil && address.Zone() == "" {
			prefix, err = netip.PrefixFrom(address, address.BitLen()), nil
		}
		problems.AddIf(err != nil, fmt.Sprintf("%s[%d]", path, i), "%q is neither a range such as 198.51.100.16/28 nor an address", text)
		prefixes = append(prefixes, prefix)
	}
	return prefixes
}

func (s *Server) listPools(ctx context.Context, in *struct{ Page }) (api.List[api.Pool], error) {
	found, err := s.config.Controller.Pools(ctx)
	found, next := usecase.Paged(found, usecase.Page(in.Page), func(p cluster.Pool) string { return p.ID })
	return api.List[api.Pool]{Items: each(found, poolFor(ctx)), Next: next}, err
}

func (s *Server) getPool(ctx context.Context, in *struct{ Named }) (api.Pool, usecase.Tag, error) {
	found, err := s.config.Controller.Pool(ctx, in.Ref)
	tag := usecase.TagOf(found)
	if !callerOf(ctx).Operator { // a tag would tell of the ranges that are not shown
		tag = ""
	}
	return poolFor(ctx)(found), tag, err
}

func (s *Server) updatePool(ctx context.Context, in *updatePool) (pool cluster.Pool, err error) {
	var problems cluster.Problems
	add, remove := prefixesOf("add", in.Body.Add, &problems), prefixesOf("remove", in.Body.Remove, &problems)
	if err := problems.Err(); err != nil {
		return pool, err
	}
	return s.config.Controller.UpdatePool(ctx, in.Ref, add, remove, in.match()...)
}

func (s *Server) createExternalIP(ctx context.Context, in *creation[api.CreateExternalIP]) (api.ExternalIP, error) {
	created, err := s.config.Controller.CreateExternalIP(ctx, scopeOf(ctx), usecase.ExternalIPRequest(in.Body))
	return externalIPOf(created), err
}

// poolFor translates pools for the caller. A tenant sees whether a pool has room, which a request
// would reveal anyway, but not how many addresses others hold.
func poolFor(ctx context.Context) func(cluster.Pool) api.Pool {
	if callerOf(ctx).Operator {
		return wholePool
	}
	return func(p cluster.Pool) api.Pool {
		pool := wholePool(p)
		pool.Addresses, pool.Free = []string{}, min(pool.Free, 1)
		return pool
	}
}

func wholePool(p cluster.Pool) api.Pool {
	return api.Pool{ID: p.ID, Name: p.Name, Addresses: each(p.Prefixes, cluster.PrefixText), Total: p.Size(), Free: p.Size() - p.Lent, Created: p.Created}
}

func externalIPOf(e usecase.ExternalIP) api.ExternalIP {
	return api.ExternalIP{
		Address: e.Address, Pool: e.PoolName, Tenant: e.Tenant, State: e.State, Instance: e.InstanceName, InstanceID: e.Instance,
		Service: e.ServiceName, ServiceID: e.Service, Internal: text(e.Internal), Reason: e.Reason, Created: e.Created,
		Attention: attention.ExternalIP(e.ExternalIP),
	}
}
