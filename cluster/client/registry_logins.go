package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// loginPath accepts every spelling of a registry, and ids.
func loginPath(ref string) string {
	if registry, err := cluster.ParseRegistry(ref); err == nil {
		ref = registry
	}
	return "logins/" + url.PathEscape(ref)
}

// PutRegistryLogin stores or replaces the tenant's login at a registry. Instances that failed for
// want of it are started again.
func (c *Client) PutRegistryLogin(ctx context.Context, host string, credentials cluster.Credentials) (api.Login, error) {
	registry, err := cluster.ParseRegistry(host) // a password in it must not reach a URL
	if err != nil {
		return api.Login{}, err
	}
	return exchange[api.Login](ctx, c, http.MethodPut, loginPath(registry), nil, credentials)
}

// RegistryLogins lists the tenant's logins, without their passwords.
func (c *Client) RegistryLogins(ctx context.Context) ([]api.Login, error) {
	return all[api.Login](ctx, c, "logins", nil)
}

// RegistryLogin shows one, by id or registry.
func (c *Client) RegistryLogin(ctx context.Context, ref string) (api.Login, error) {
	return get[api.Login](ctx, c, loginPath(ref), nil)
}

// DeleteRegistryLogin deletes one. Nodes keep the images that they pulled with it.
func (c *Client) DeleteRegistryLogin(ctx context.Context, ref string) error {
	return c.call(ctx, http.MethodDelete, loginPath(ref), nil, nil, nil)
}

// Login fetches the credentials for pulling an instance's image from a controller (host:port); nil
// if the tenant has none. ErrUnavailable: another attempt may succeed.
func (n Node) Login(ctx context.Context, controller, instance, registry string) (*cluster.Credentials, error) {
	return deliver[*cluster.Credentials](ctx, n, controller, api.NodeLoginsPath+url.PathEscape(instance)+"/"+url.PathEscape(registry))
}
