package apiserver

import (
	"context"
	"net/http"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

func (s *Server) registerAPIKeys(to audiences) {
	const tag = "api-keys"
	handle(s, to.tenants, operation("create-api-key", http.MethodPost, "/api-keys", "Create an API key", tag), s.createAPIKey)
	handle(s, to.tenants, operation("list-api-keys", http.MethodGet, "/api-keys", "List the tenant's API keys", tag), s.listAPIKeys)
	handle(s, to.tenants, operation("get-api-key", http.MethodGet, "/api-keys/{ref}", "Show one API key", tag), s.getAPIKey)
	handleEmpty(s, to.tenants, operation("delete-api-key", http.MethodDelete, "/api-keys/{ref}", "Revoke one API key", tag), s.deleteAPIKey)
	watchAs(s, api.ChangeAPIKey, func(row state.APIKey) api.APIKey { return apiKeyOf(s.config.Users.DescribeKey(row)) })
}

func (s *Server) createAPIKey(ctx context.Context, in *creation[api.CreateAPIKey]) (api.APIKey, error) {
	request := user.KeyRequest{Name: in.Body.Name, Role: in.Body.Role, ValidFor: time.Duration(in.Body.ValidFor)}
	created, err := s.config.Users.CreateKey(ctx, callerOf(ctx), scopeOf(ctx), request)
	return apiKeyOf(created), err
}

func (s *Server) listAPIKeys(ctx context.Context, in *pageOfTenant) (api.List[api.APIKey], error) {
	all, err := s.config.Users.Keys(ctx, callerOf(ctx), scopeOf(ctx))
	page, next := usecase.Paged(all, usecase.Page(in.Page), func(k user.Key) string { return k.ID })
	return api.List[api.APIKey]{Items: each(page, apiKeyOf), Next: next}, err
}

func (s *Server) getAPIKey(ctx context.Context, in *ofTenant) (api.APIKey, error) {
	found, err := s.config.Users.Key(ctx, callerOf(ctx), scopeOf(ctx), in.Ref)
	return apiKeyOf(found), err
}

func (s *Server) deleteAPIKey(ctx context.Context, in *ofTenant) error {
	return s.config.Users.DeleteKey(ctx, callerOf(ctx), scopeOf(ctx), in.Ref)
}

func apiKeyOf(k user.Key) api.APIKey {
	shown := api.APIKey{
		ID:          k.ID,
		Name:        k.Name,
		Tenant:      k.Tenant,
		Role:        k.Role,
		State:       api.KeyActive,
		CurrentRole: k.CurrentRole,
		Reason:      k.Reason,
		Creator:     k.Creator,
		Expires:     k.Expires,
		Seen:        k.Seen,
		Created:     k.Created,
		Key:         k.Token,
	}
	switch {
	case k.Expired():
		shown.State = api.KeyExpired
	case k.CurrentRole == "":
		shown.State = api.KeyDisabled
	}
	return shown
}
