package route

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/ingress/passwords"
)

// HasRules reports whether a route has a key without which it must not be served.
func HasRules(r cluster.Route) bool {
	return r.Authenticates() || r.RateLimit != nil || len(r.Headers) > 0 || r.StripPrefix
}

// Credentials names what the clients of a route must show; empty if nothing.
func Credentials(r cluster.Route) string {
	var all []string
	if r.Password != "" {
		all = append(all, "a password from secret "+r.Password)
	}
	if r.ForwardAuth != nil {
		name, _, _ := r.ForwardAuth.Endpoint()
		all = append(all, "the approval of "+name)
	}
	return strings.Join(all, " and ")
}

// Users returns the hashes of the route's password by user. The error has the remedy, and quotes
// nothing of the secret.
func (r Resolved) Users(view store.Reader, vault Opener) (map[string]string, error) {
	const command = "`htpasswd -nB USER | ciao %s secret %s --stdin`"
	secret, err := state.Secrets.Find(view, r.Service.Tenant, r.Password)
	if err != nil {
		return nil, fmt.Errorf("secret %s does not exist; create it with "+command, r.Password, "create", r.Password)
	}
	value, ok := vault.OpenSecret(secret)
	if !ok {
		return nil, fmt.Errorf("secret %s was encrypted under another CA's key; replace it with "+command, r.Password, "update", r.Password)
	}
	hashes, err := passwords.Parse(string(value))
	if err != nil {
		return nil, fmt.Errorf("secret %s %w; correct it with `ciao update secret %[1]s --file FILE`, using lines from `htpasswd -nB USER`", r.Password, err)
	}
	return hashes, nil
}

// Authorizer returns the service that the route's forward_auth names. As for the project's
// instances, an alias comes before the name of a service.
func (r Resolved) Authorizer(view store.Reader) (cluster.Service, error) {
	name, _, _ := r.ForwardAuth.Endpoint()
	for s := range state.ServicesUsing(view, r.Service.Subnet) {
		if HasAlias(&s, r.Service.Spec.Project, name) && !s.Deleting {
			return s, nil
		}
	}
	if s, found := state.ServiceNamed(view, r.Service.Tenant, name); found && !s.Deleting {
		return s, nil
	}
	return cluster.Service{}, fmt.Errorf("forward_auth names %.70q, which is no service of this tenant; deploy it, or use a name from `ciao list services`", name)
}

// HasAlias reports whether a service has an alias within a project.
func HasAlias(s *cluster.Service, project, name string) bool {
	return s.Spec.Project == project && slices.ContainsFunc(s.Spec.Aliases, func(alias string) bool { return strings.EqualFold(alias, name) })
}

// checkProtections reports a route that is closed, or whose authorizer cannot approve anything.
func (o *Observer) checkProtections(r Resolved) finding {
	if r.Refusal != "" {
		return finding{}
	}
	if r.Password != "" {
		if _, err := r.Users(o.view, o.vault); err != nil {
			return waits(cluster.CauseProtection, "it is closed: %v", err)
		}
	}
	if r.ForwardAuth == nil {
		return finding{}
	}
	s, err := r.Authorizer(o.view)
	switch {
	case err != nil:
		return waits(cluster.CauseProtection, "it is closed: %v", err)
	case o.readyOf(&s) == 0:
		return waits(cluster.CauseProtection, "it is closed: service %s, which approves its requests, has no ready instance; see `ciao explain service %[1]s`", s.Name)
	}
	_, port, _ := r.ForwardAuth.Endpoint()
	return o.checkPort(&s, func(cluster.Instance) int { return port }, func(silent cluster.PortAnswer) finding {
		return waits(cluster.CauseProtection, "it is closed: service %s cannot approve its requests, because %s; correct the port in forward_auth, or make the program listen on 0.0.0.0:%d",
			s.Name, silent.Problem(), port)
	})
}
