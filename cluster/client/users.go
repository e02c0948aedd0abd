package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/ciaocloud/ciao/cluster/api"
)

// CreateUser invites a user. Only this response has the invitation.
func (c *Client) CreateUser(ctx context.Context, request api.CreateUser) (api.User, error) {
	return exchange[api.User](ctx, c, http.MethodPost, "users", nil, request)
}

// Users lists the users that belong to the tenant or have a role in it.
func (c *Client) Users(ctx context.Context) ([]api.User, error) {
	return all[api.User](ctx, c, "users", nil)
}

// User returns one by id or name.
func (c *Client) User(ctx context.Context, ref string) (api.User, error) {
	return get[api.User](ctx, c, "users/"+url.PathEscape(ref), nil)
}

// UpdateUser sets a user's role.
func (c *Client) UpdateUser(ctx context.Context, ref string, update api.UpdateUser) (api.User, error) {
	return exchange[api.User](ctx, c, http.MethodPatch, "users/"+url.PathEscape(ref), nil, update)
}

// InviteUser replaces a user's invitation, which is also how a forgotten password is reset.
func (c *Client) InviteUser(ctx context.Context, ref string) (api.User, error) {
	return exchange[api.User](ctx, c, http.MethodPost, "users/"+url.PathEscape(ref)+"/invitation", nil, nil)
}

// DeleteUser deletes a user, whose sessions, API keys and certificates stop working.
func (c *Client) DeleteUser(ctx context.Context, ref string) error {
	return c.call(ctx, http.MethodDelete, "users/"+url.PathEscape(ref), nil, nil, nil)
}

// CreateAPIKey creates an API key. Only this response has the key.
func (c *Client) CreateAPIKey(ctx context.Context, request api.CreateAPIKey) (api.APIKey, error) {
	return exchange[api.APIKey](ctx, c, http.MethodPost, "api-keys", nil, request)
}

// APIKeys lists the tenant's API keys.
func (c *Client) APIKeys(ctx context.Context) ([]api.APIKey, error) {
	return all[api.APIKey](ctx, c, "api-keys", nil)
}

// APIKey returns one by id or name.
func (c *Client) APIKey(ctx context.Context, ref string) (api.APIKey, error) {
	return get[api.APIKey](ctx, c, "api-keys/"+url.PathEscape(ref), nil)
}

// DeleteAPIKey revokes an API key.
func (c *Client) DeleteAPIKey(ctx context.Context, ref string) error {
	return c.call(ctx, http.MethodDelete, "api-keys/"+url.PathEscape(ref), nil, nil, nil)
}
