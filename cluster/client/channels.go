package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/ciaocloud/ciao/cluster/api"
)

// CreateChannel adds a channel for notifications. Only its result has a webhook's signing key.
func (c *Client) CreateChannel(ctx context.Context, request api.CreateChannel) (api.Channel, error) {
	return exchange[api.Channel](ctx, c, http.MethodPost, "channels", nil, request)
}

// Channels lists the tenant's channels, or all for an operator.
func (c *Client) Channels(ctx context.Context) ([]api.Channel, error) {
	return all[api.Channel](ctx, c, "channels", nil)
}

// Channel returns one, by id or name.
func (c *Client) Channel(ctx context.Context, ref string) (api.Channel, error) {
	return get[api.Channel](ctx, c, "channels/"+url.PathEscape(ref), nil)
}

// UpdateChannel changes a channel.
func (c *Client) UpdateChannel(ctx context.Context, ref string, request api.UpdateChannel) (api.Channel, error) {
	return exchange[api.Channel](ctx, c, http.MethodPatch, "channels/"+url.PathEscape(ref), nil, request)
}

// TestChannel sends a test message. A failed delivery is a result, not an error.
func (c *Client) TestChannel(ctx context.Context, ref string) (api.ChannelTest, error) {
	return exchange[api.ChannelTest](ctx, c, http.MethodPost, "channels/"+url.PathEscape(ref)+"/test", nil, nil)
}

// DeleteChannel deletes a channel, with a message that it has not delivered yet.
func (c *Client) DeleteChannel(ctx context.Context, ref string) error {
	return c.call(ctx, http.MethodDelete, "channels/"+url.PathEscape(ref), nil, nil, nil)
}
