package web

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

var registryLoginPages = pagesOf(nouns.Logins, nounPages{
	word:    "login",
	words:   "registry logins",
	about:   "A login lets nodes pull this tenant's private images from a registry. Nobody can display its password again.",
	example: []string{"create", "login", "ghcr.io", "--user", "ann", "--password-stdin"},
	create:  "Store login",
}, itemHooks[api.Login]{
	loss: func(api.Login) string { return "Nodes can no longer pull private images from this registry." },
})

func (s *Site) registryLoginRoutes() {
	registryLoginPages.register(s)
	s.form("/new/login", newRegistryLoginForm, putRegistryLogin)
}

func newRegistryLoginForm(r *request) (page, error) {
	command := r.command("create", "login", argument(r.text("name"), "ghcr.io"), "--user", argument(r.text("user"), "ann"), "--password-stdin")
	p, err := registryLoginPages.newForm(r, "Store a registry login", command, nil)
	p.watch = nil // a preview would put the password into a URL
	return p, err
}

func putRegistryLogin(r *request) (outcome, error) {
	credentials := cluster.Credentials{User: r.text("user"), Password: r.Value("password")}
	r.Form.Del("password") // so that no page shows it again
	login, err := r.Client.PutRegistryLogin(r.Context(), r.text("name"), credentials)
	return registryLoginPages.done(r, login, "was stored"), err
}
