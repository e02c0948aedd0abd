package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// CreateToken makes a token with which machines join the cluster. Only this answer has its text.
func (c *Client) CreateToken(ctx context.Context, request api.CreateToken) (api.Token, error) {
	return exchange[api.Token](ctx, c, http.MethodPost, "tokens", nil, request)
}

// Tokens lists the tokens.
func (c *Client) Tokens(ctx context.Context) ([]api.Token, error) {
	return all[api.Token](ctx, c, "tokens", nil)
}

// Token shows one, by its id or its text.
func (c *Client) Token(ctx context.Context, ref string) (api.Token, error) {
	return get[api.Token](ctx, c, tokenPath(ref), nil)
}

// DeleteToken makes a token useless, by its id or its text.
func (c *Client) DeleteToken(ctx context.Context, ref string) error {
	return c.call(ctx, http.MethodDelete, tokenPath(ref), nil, nil, nil)
}

// tokenPath never has the secret: paths are logged.
func tokenPath(ref string) string {
	if token, err := cluster.ParseJoinToken(ref); err == nil {
		ref = token.ID()
	}
	return "tokens/" + url.PathEscape(ref)
}
