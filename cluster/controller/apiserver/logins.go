package apiserver

import (
	"context"
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

type putLogin struct {
	ForTenant
	Ref  string `path:"ref" maxLength:"255" doc:"the registry, as HOST or HOST:PORT"`
	Body cluster.Credentials
}

func (s *Server) registerLogins(to audiences) {
	serveNoun(s, to, state.Logins, loginOf)
	handle(s, to.oneTenant, operation("create-login", http.MethodPut, "/logins/{ref}", "Store or replace the login for a registry", "logins"), s.putLogin)
}

func (s *Server) putLogin(ctx context.Context, in *putLogin) (api.Login, error) {
	stored, err := s.config.Secrets.PutLogin(ctx, scopeOf(ctx), in.Ref, in.Body)
	if err != nil {
		return api.Login{}, err
	}
	return loginOf(stored), s.config.Controller.RetryPulls(ctx, stored.Tenant, stored.Registry)
}

// deliverLogin is for nodes.
func (s *Server) deliverLogin(w http.ResponseWriter, r *http.Request, node string) {
	credentials, err := s.config.Secrets.DeliverLogin(r.Context(), node, r.PathValue("instance"), r.PathValue("registry"))
	s.deliver(w, node, credentials, err)
}

func loginOf(l cluster.RegistryLogin) api.Login {
	return api.Login{ID: l.ID, Name: l.Registry, Tenant: l.Tenant, User: l.User, Created: l.Created, Changed: l.Changed}
}
