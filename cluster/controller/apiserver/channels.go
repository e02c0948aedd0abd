package apiserver

import (
	"context"
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/attention"
	"github.com/ciaocloud/ciao/cluster/controller/status/notify"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

type updateChannel struct {
	ForTenant
	Named
	Matching
	Body api.UpdateChannel
}

func (s *Server) registerChannels(to audiences) {
	const tag = "channels"
	serveNoun(s, to, state.Channels, channelOf)
	handle(s, to.tenants, operation("create-channel", http.MethodPost, "/channels", "Add a channel for notifications", tag), s.createChannel)
	handleTagged(s, to.tenants, operation("update-channel", http.MethodPatch, "/channels/{ref}", "Change a channel", tag), s.updateChannel)
	handle(s, to.tenants, action("test-channel", "/channels/{ref}/test", "Send a test message, and report the receiver's answer", tag), s.testChannel)
}

func (s *Server) createChannel(ctx context.Context, in *creation[api.CreateChannel]) (api.Channel, error) {
	created, key, err := s.config.Channels.Create(ctx, scopeOf(ctx), in.Body.Name, in.Body.Type, channelSettings(ctx, in.Body.ChannelSettings))
	shown := channelOf(created)
	shown.SigningKey = key
	return shown, err
}

func (s *Server) updateChannel(ctx context.Context, in *updateChannel) (api.Channel, usecase.Tag, error) {
	callOf(ctx).noteFlag("--address-file", in.Body.Address != nil)
	callOf(ctx).noteFlag("--to", in.Body.To != nil)
	callOf(ctx).noteFlag("--new-signing-key", in.Body.NewSigningKey)
	settings := channelSettings(ctx, in.Body.ChannelSettings)
	settings.NewSigningKey = in.Body.NewSigningKey
	var key string
	updated, err := usecase.ChangeRow(ctx, s.config.Controller, state.Channels, scopeOf(ctx), in.Ref, in.match(), func(tx store.Tx, c *cluster.Channel) (err error) {
		key, err = s.config.Channels.Update(tx, c, settings)
		return err
	})
	shown := channelOf(updated)
	shown.SigningKey = key
	return shown, usecase.TagOf(updated), err
}

func (s *Server) testChannel(ctx context.Context, in *ofTenant) (api.ChannelTest, error) {
	c, err := usecase.FindRow(ctx, s.config.Controller, state.Channels, scopeOf(ctx), in.Ref)
	if err != nil {
		return api.ChannelTest{}, err
	}
	result, err := s.config.Channels.Test(ctx, c)
	return api.ChannelTest{Delivered: result.Delivered, Outcome: result.Outcome, Answer: result.Answer}, err
}

func channelSettings(ctx context.Context, s api.ChannelSettings) notify.Settings {
	return notify.Settings{
		Address: s.Address, User: s.User, Password: s.Password, CA: s.CA, From: s.From, To: s.To, ErrorsOnly: s.ErrorsOnly,
		ByOperator: callerOf(ctx).Operator,
	}
}

func channelOf(c cluster.Channel) api.Channel {
	return api.Channel{
		ID:         c.ID,
		Name:       c.Name,
		Tenant:     c.Tenant,
		Type:       c.Type,
		ErrorsOnly: c.ErrorsOnly,
		From:       c.From,
		To:         c.To,
		Trusted:    c.Trusted,
		Created:    c.Created,
		Delivered:  c.Delivered,
		Waiting:    c.Outbox != nil,
		Attention:  attention.Channel(c),
	}
}

func redactChannel(c api.Channel) api.Channel {
	c.From, c.To, c.Attention = hidden(c.From), each(c.To, hidden), redactConcern(c.Attention)
	return c
}
