package web

import (
	"cmp"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *Site) apiKeyRoutes() {
	s.everywhere("/api-keys", listAPIKeys)
	s.everywhere("/new/api-key", apiKeyForm)
	for _, prefix := range []string{"", "/t/{tenant}"} {
		s.action(prefix+"/api-keys", revokeAPIKey, listAPIKeys)
		s.action(prefix+"/new/api-key", createAPIKey, apiKeyForm)
	}
}

func listAPIKeys(r *request) (page, error) {
	if err := r.need("list-api-keys"); err != nil {
		return page{}, err
	}
	keys, err := r.Client.APIKeys(r.Context())
	if err != nil {
		return page{}, err
	}
	keys, pager, err := pageOf(r, nouns.APIKeys, keys)
	var tenants []string
	if r.Tenant.ID == "" {
		tenants = mapped(keys, func(k api.APIKey) string { return k.Tenant })
	}
	return page{
		template: "api-keys.html",
		Title:    "API keys",
		Command:  r.listCommand(pager, "api-keys"),
		Data:     map[string]any{"Rows": keys, "Pager": pager, "Tenants": r.names(tenants...)},
		watch:    []string{api.ChangeAPIKey, api.ChangeUser}, // a key depends on its creator
	}, err
}

// apiKeyPage returns a page below the list of keys.
func (r *request) apiKeyPage(template, title string) page {
	role := cluster.RoleMember
	if r.Tenant.ID == "" {
		role = cluster.RoleOperator
	}
	command := []string{"create", "api-key", argument(r.text("name"), "NAME"), "--role", r.text("role", string(role))}
	if days := r.text("days"); days != "" {
		command = append(command, "--valid-for", days+"d")
	}
	return page{
		template: template,
		Title:    title,
		Section:  "api-keys",
		Crumbs:   []link{{Title: "API keys", Path: r.Path("api-keys")}},
		Command:  r.command(command...),
	}
}

func apiKeyForm(r *request) (page, error) {
	p := r.apiKeyPage("api-key-create.html", "Create an API key")
	p.watch = []string{api.ChangeTenant} // the stream also updates the command
	return p, r.need("create-api-key")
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
	p := r.apiKeyPage("api-key.html", "API key "+key.Name)
	p.Data = struct {
		api.APIKey
		Setup string
	}{key, "export " + client.EnvController + "=" + terminal.Quote(r.Client.Address()) + " " + client.EnvCA + "=ca.pem\nciao list instances"}
	return outcome{show: &p}, err
}

func revokeAPIKey(r *request) (outcome, error) {
	if !cluster.ValidID(r.Value("id")) {
		return outcome{}, invalid("the form names no API key; reload the page and try again")
	}
	key, err := r.Client.APIKey(r.Context(), r.Value("id"))
	if err != nil {
		return outcome{}, err
	}
	back, ref := r.Back(r.Path("api-keys")), key.Name
	if key.Tenant != r.Tenant.ID { // an operator's key of that name would take precedence
		ref = key.ID
	}
	if !r.confirmed() {
		return r.confirm(confirmation{
			Title:   "Revoke " + key.Name + "?",
			Text:    "Programs that use this key are refused from now on. Last use: " + ago(key.Seen) + ".",
			Button:  "Revoke",
			Cancel:  back,
			Command: r.command("delete", "api-key", ref),
		})
	}
	return outcome{to: back, notice: "API key " + key.Name + " was revoked."}, r.Client.DeleteAPIKey(r.Context(), key.ID)
}
