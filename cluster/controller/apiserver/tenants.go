package apiserver

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

type updateTenant struct {
	Named
	Matching
	Body api.UpdateTenant
}

type updateQuota struct {
	Named
	Matching
	Body api.UpdateQuota
}

func (s *Server) registerTenants(to audiences) {
	const tag = "tenants"
	handle(s, to.operators, operation("create-tenant", http.MethodPost, "/tenants", "Create a tenant (operator)", tag), s.createTenant)
	handle(s, to.everybody, operation("list-tenants", http.MethodGet, "/tenants", "List the tenants that the caller may act for", tag), s.listTenants)
	handleThing(s, to.everybody, operation("get-tenant", http.MethodGet, "/tenants/{ref}", "Show a tenant", tag), s.getTenant, tenantOf)
	handleThing(s, to.operators, operation("update-tenant", http.MethodPatch, "/tenants/{ref}", "Change a tenant (operator)", tag), s.updateTenant, tenantOf)
	handleEmpty(s, to.operators, operation("delete-tenant", http.MethodDelete, "/tenants/{ref}", "Delete a tenant that has no instances (operator)", tag),
		func(ctx context.Context, in *changeOfCluster) error {
			tenant, _ := s.config.Controller.Tenant(ctx, usecase.Operator, in.Ref) // DeleteTenant reports the error
			count := s.countDeletions(state.ByTenant, tenant.ID)
			return tellPurged(ctx, "tenant", count, s.config.Controller.DeleteTenant(ctx, in.Ref, in.match()...))
		})
	handleTagged(s, to.everybody, operation("get-quota", http.MethodGet, "/tenants/{ref}/quota", "Show a tenant's quotas and usage", tag), s.getQuota)
	handleTagged(s, to.operators, operation("update-quota", http.MethodPut, "/tenants/{ref}/quota", "Change a tenant's quotas (operator)", tag), s.updateQuota)
}

func (s *Server) createTenant(ctx context.Context, in *struct{ Body api.CreateTenant }) (api.Tenant, error) {
	created, err := s.config.Controller.CreateTenant(ctx, tenantRequestOf(in.Body))
	return tenantOf(created), err
}

func (s *Server) listTenants(ctx context.Context, in *struct{ Page }) (api.List[api.Tenant], error) {
	if callerOf(ctx).Operator {
		found, next, err := s.config.Controller.Tenants(ctx, usecase.Page(in.Page))
		return api.List[api.Tenant]{Items: each(found, tenantOf), Next: next}, err
	}
	own := []api.Tenant{}
	for _, id := range callerOf(ctx).Tenants() {
		if found, err := s.config.Controller.Tenant(ctx, id, id); err == nil {
			own = append(own, tenantOf(found))
		}
	}
	return api.List[api.Tenant]{Items: own}, nil
}

func (s *Server) getTenant(ctx context.Context, in *struct{ Named }) (found cluster.Tenant, err error) {
	scope, err := s.scope(ctx, in.Ref)
	if err != nil {
		return found, err
	}
	return s.config.Controller.Tenant(ctx, scope, scope)
}

func (s *Server) updateTenant(ctx context.Context, in *updateTenant) (cluster.Tenant, error) {
	update := usecase.TenantUpdate{Name: in.Body.Name, SubnetBits: in.Body.SubnetBits, RequireSecondFactor: in.Body.RequireSecondFactor}
	if required := update.RequireSecondFactor; required != nil && *required && s.config.Users.UsesOIDC() {
		return cluster.Tenant{}, fmt.Errorf("%w: this cluster uses single sign-on (web.oidc); require a second factor at the identity provider", cluster.ErrConflict)
	}
	if in.Body.PrivilegedContainers != nil {
		update.Permissions = &cluster.Permissions{PrivilegedContainers: *in.Body.PrivilegedContainers}
	}
	return s.config.Controller.UpdateTenant(ctx, in.Ref, update, in.match()...)
}

func (s *Server) getQuota(ctx context.Context, in *struct{ Named }) (api.Quota, usecase.Tag, error) {
	scope, err := s.scope(ctx, in.Ref)
	if err != nil {
		return api.Quota{}, "", err
	}
	quota, used, err := s.config.Controller.Quota(ctx, scope, scope)
	if err != nil {
		return api.Quota{}, "", err
	}
	bounds, err := s.config.Controller.Allowances(ctx, scope, scope)
	return quotaOf(in.Ref, quota, used, bounds), usecase.TagOf(quota), err
}

func (s *Server) updateQuota(ctx context.Context, in *updateQuota) (api.Quota, usecase.Tag, error) {
	limits, err := limitsOf(in.Body.Limits)
	if err != nil {
		return api.Quota{}, "", err
	}
	quota, used, err := s.config.Controller.UpdateQuota(ctx, in.Ref, limits, in.match()...)
	if err != nil {
		return api.Quota{}, "", err
	}
	bounds, err := s.config.Controller.Allowances(ctx, usecase.Operator, in.Ref)
	return quotaOf(in.Ref, quota, used, bounds), usecase.TagOf(quota), err
}

func limitsOf(texts map[string]string) (map[string]cluster.Limit, error) {
	var problems cluster.Problems
	limits, known := map[string]cluster.Limit{}, usecase.QuotaNames()
	for name, text := range texts {
		var limit cluster.Limit
		if !slices.Contains(known, name) {
			problems.Add("limits."+name, "is not a quota; the quotas are %v", known)
		} else if err := limit.UnmarshalText([]byte(text)); err != nil {
			problems.Add("limits."+name, "%s", err)
		}
		limits[name] = limit
	}
	problems.AddIf(len(texts) == 0, "limits", "names no quota to change")
	if err := problems.Err(); err != nil {
		return nil, fmt.Errorf("quota: %w", err)
	}
	return limits, nil
}

func tenantRequestOf(t api.CreateTenant) usecase.TenantRequest {
	return usecase.TenantRequest{
		ID: t.ID, Name: t.Name, SubnetBits: t.SubnetBits,
		Permissions: cluster.Permissions{PrivilegedContainers: t.PrivilegedContainers},
	}
}
