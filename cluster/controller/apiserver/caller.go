package apiserver

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/internal/sorting"
)

func (s *Server) registerCaller(to audiences) {
	handle(s, to.everybody, operation("get-caller", http.MethodGet, "/caller", "Show the caller's own name and roles", "users"), s.describeCaller)
}

func (s *Server) describeCaller(ctx context.Context, _ *struct{}) (api.Caller, error) {
	who := callerOf(ctx)
	if who.Operator {
		who.Roles = nil
	}
	roles, err := s.memberships(ctx, who.Roles)
	factor := s.config.Users.FactorOf(who)
	return api.Caller{
		Name:     who.Name,
		User:     who.User,
		By:       who.By,
		Operator: who.Operator,
		Roles:    roles,
		Expires:  who.Expires,
		Cluster:  s.config.Settings.Name,
		OIDC:     s.config.Users.UsesOIDC(),

		SecondFactor:         factor.Enabled,
		SecondFactorRequired: factor.Required,
		RecoveryCodes:        factor.RecoveryCodes,
	}, err
}

// memberships lists roles by tenant name. It leaves out tenants that do not exist.
func (s *Server) memberships(ctx context.Context, roles map[string]cluster.Role) ([]api.Membership, error) {
	found := []api.Membership{}
	for id, role := range roles {
		tenant, err := s.config.Controller.Tenant(ctx, usecase.Operator, id)
		if err != nil && !errors.Is(err, cluster.ErrNotFound) {
			return nil, err
		}
		if tenant.ID == id {
			found = append(found, api.Membership{Tenant: id, TenantName: tenant.Name, Role: role})
		}
	}
	sorting.Sort(found, func(a, b api.Membership) int { return cmp.Compare(a.TenantName, b.TenantName) })
	return found, nil
}
