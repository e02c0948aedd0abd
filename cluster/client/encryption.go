package client

import (
	"context"
	"net/http"

	"github.com/ciaocloud/ciao/cluster/api"
)

// Encryption shows whether tenants' traffic between nodes is encrypted.
func (c *Client) Encryption(ctx context.Context) (api.Encryption, error) {
	return get[api.Encryption](ctx, c, "encryption", nil)
}

// UpdateEncryption begins to encrypt that traffic, or declines that. It does not wait for the
// nodes.
func (c *Client) UpdateEncryption(ctx context.Context, request api.UpdateEncryption) (api.Encryption, error) {
	return exchange[api.Encryption](ctx, c, http.MethodPatch, "encryption", nil, request)
}
