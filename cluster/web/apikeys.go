package web

import (
	"cmp"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var apiKeyPages = pagesOf(nouns.APIKeys, nounPages{
	word:        "API key",
	clusterToo:  true,
	about:       "An API key lets a CI job or a script use ciao without a certificate. It expires, and can be revoked at any time.",
	create:      "Create API key",
	watch:       []string{api.ChangeUser}, // a key depends on its creator
	deleteVerb:  "Revoke",
	deleteInRow: true,
}, itemHooks[api.APIKey]{
	buttons: func(r *request, key api.APIKey) []button {
		return []button{{Label: "Audit log", Path: r.Path("audit") + "?user=api-key/" + key.Name, operation: "list-audit"}}
	},
	loss: func(key api.APIKey) string {
		return "Programs that use this key are refused from now on. Last use: " + ago(key.Seen) + "."
	},
})

func (s *Site) apiKeyRoutes() {
	apiKeyPages.register(s)
	s.form("/new/api-key", apiKeyForm, createAPIKey)
	s.page("/new/api-key", apiKeyForm)
	s.action("/new/api-key", createAPIKey, apiKeyForm)
}

func apiKeyForm(r *request) (page, error) {
	role := cluster.RoleMember
	if r.Tenant.ID == "" {
		role = cluster.RoleOperator
	}
	command := []string{"create", "api-key", argument(r.text("name"), "NAME"), "--role", r.text("role", string(role))}
	if days := r.text("days"); days != "" {
		command = append(command, "--valid-for", days+"d")
	}
	return apiKeyPages.newForm(r, "Create an API key", r.command(command...), nil)
}

func createAPIKey(r *request) (outcome, error) {
	const maxDays = 365
	days, err := strconv.Atoi(cmp.Or(r.text("days"), "0"))
	if r.text("days") != "" && (err != nil || days < 1 || days > maxDays) {
		return outcome{}, invalid("a key lasts from 1 to %d days, not %q", maxDays, r.text("days"))
	}
	key, err := r.Client.CreateAPIKey(r.Context(), api.CreateAPIKey{
		Name:     r.text("name"),
		Role:     cluster.Role(r.text("role")),
		ValidFor: cluster.Duration(time.Duration(days) * 24 * time.Hour),
	})
	p, _ := apiKeyForm(r) // the API has checked the caller's role
	p.template, p.Title, p.watch = "api-key.html", "API key "+key.Name, nil
	p.Data = struct {
		api.APIKey
		Setup string
	}{key, "export " + client.EnvController + "=" + terminal.Quote(r.Client.Address()) + " " + client.EnvCA + "=ca.pem\nciao list instances"}
	return outcome{show: &p}, err
}
