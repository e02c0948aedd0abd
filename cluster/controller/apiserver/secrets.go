package apiserver

import (
	"context"
	"encoding/base64"
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apps/secret"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

type ofSecret struct {
	ForTenant
	Named
}

type updateSecret struct {
	ForTenant
	Named
	Matching
	Body api.UpdateSecret
}

func (s *Server) registerSecrets(to audiences) {
	const tag = "secrets"
	handle(s, to.oneTenant, operation("create-secret", http.MethodPost, "/secrets", "Store a value that only instances can read", tag), s.createSecret)
	serveReads(s, to, state.Secrets, secretOf)
	handle(s, to.tenants, operation("list-secret-uses", http.MethodGet, "/secrets/{ref}/uses", "List what uses a secret", tag), s.listSecretUses)
	handleThing(s, to.tenants, operation("update-secret", http.MethodPatch, "/secrets/{ref}", "Change a secret's value, and restart the services that use it", tag), s.updateSecret, secretOf)
	handleEmpty(s, to.tenants, operation("delete-secret", http.MethodDelete, "/secrets/{ref}", "Delete a secret that nothing uses", tag), s.deleteSecret)
}

func (s *Server) createSecret(ctx context.Context, in *creation[api.CreateSecret]) (api.Secret, error) {
	value, err := bytesOf(in.Body.SecretValue)
	if err != nil {
		return api.Secret{}, err
	}
	created, err := s.config.Secrets.Create(ctx, scopeOf(ctx), in.Body.Name, in.Body.Project, value)
	return secretOf(created), err
}

const maxSecretUses = 100

func (s *Server) listSecretUses(ctx context.Context, in *ofSecret) (api.SecretUses, error) {
	uses := api.SecretUses{Items: []api.SecretUse{}}
	found, err := usecase.FindRow(ctx, s.config.Controller, state.Secrets, scopeOf(ctx), in.Ref)
	if err != nil {
		return uses, err
	}
	for kind, name := range s.config.Secrets.Users(found) {
		if uses.Total++; uses.Total <= maxSecretUses {
			uses.Items = append(uses.Items, api.SecretUse{Kind: kind, Name: name})
		}
	}
	return uses, nil
}

func (s *Server) updateSecret(ctx context.Context, in *updateSecret) (cluster.Secret, error) {
	value, err := bytesOf(in.Body.SecretValue)
	if err != nil {
		return cluster.Secret{}, err
	}
	return s.config.Secrets.Rotate(ctx, scopeOf(ctx), in.Ref, in.Body.Project, value, secretMatches(in.Matching))
}

func (s *Server) deleteSecret(ctx context.Context, in *changeOfTenant) error {
	return s.config.Secrets.Delete(ctx, scopeOf(ctx), in.Ref, secretMatches(in.Matching))
}

func secretMatches(m Matching) secret.Precondition {
	return func(found cluster.Secret) error { return usecase.CheckMatch("secret", found.Name, found, m.match()) }
}

// deliverSecrets is for nodes.
func (s *Server) deliverSecrets(w http.ResponseWriter, r *http.Request, node string) {
	values, err := s.config.Secrets.Deliver(r.Context(), node, r.PathValue("instance"))
	s.deliver(w, node, values, err)
}

// deliver answers a node's request for secret values.
func (s *Server) deliver(w http.ResponseWriter, node string, values any, err error) {
	if err != nil {
		s.logger.Info("node refused", "node", node, "why", err)
		writeProblem(w, api.ProblemOf(err))
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	writeJSON(w, values)
}

func bytesOf(v api.SecretValue) ([]byte, error) {
	if !v.Base64 {
		return []byte(v.Value), nil
	}
	value, err := base64.StdEncoding.DecodeString(v.Value)
	var problems cluster.Problems
	problems.AddIf(err != nil, "value", "is not base64; encode it, or omit base64")
	return value, problems.Err()
}

func secretOf(s cluster.Secret) api.Secret {
	return api.Secret{ID: s.ID, Name: s.Name, Tenant: s.Tenant, Project: s.Project, Version: s.Version, Created: s.Created, Changed: s.Changed}
}
