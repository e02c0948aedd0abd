package apiserver

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

func (s *Server) registerTokens(to audiences) {
	const tag = "tokens"
	cases := s.config.Controller
	handle(s, to.operators, operation("create-token", http.MethodPost, "/tokens", "Create a token with which machines join the cluster (operator)", tag), s.createToken)
	handle(s, to.operators, operation("list-tokens", http.MethodGet, "/tokens", "List the tokens, without their secrets (operator)", tag), s.listTokens)
	handleThing(s, to.operators, operation("get-token", http.MethodGet, "/tokens/{ref}", "Show a token (operator)", tag),
		func(ctx context.Context, in *struct{ Named }) (cluster.Token, error) { return cases.Token(ctx, in.Ref) }, tokenOf)
	handleEmpty(s, to.operators, operation("delete-token", http.MethodDelete, "/tokens/{ref}", "Delete a token; machines that have joined with it stay (operator)", tag),
		func(ctx context.Context, in *changeOfCluster) error {
			return cases.DeleteToken(ctx, in.Ref, in.match()...)
		})
}

func (s *Server) createToken(ctx context.Context, in *struct{ Body api.CreateToken }) (api.Token, error) {
	created, secret, err := s.config.Controller.CreateToken(ctx, time.Duration(in.Body.ValidFor))
	token := tokenOf(created)
	token.Token, token.Address = secret.String(), strings.TrimSuffix(s.config.Settings.Controller.Address, usualPort)
	return token, err
}

// usualPort need not be said when a machine joins.
const usualPort = ":8889"

func (s *Server) listTokens(ctx context.Context, in *struct{ Page }) (api.List[api.Token], error) {
	found, next, err := s.config.Controller.Tokens(ctx, usecase.Page(in.Page))
	return api.List[api.Token]{Items: each(found, tokenOf), Next: next}, err
}

func tokenOf(t cluster.Token) api.Token {
	return api.Token{ID: t.ID, Created: t.Created, Expires: t.Expires}
}
