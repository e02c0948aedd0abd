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
	s.page("/t/{tenant}/api-keys", listAPIKeys)
	s.action("/t/{tenant}/api-keys", revokeAPIKey, listAPIKeys)
	s.page("/t/{tenant}/new/api-key", apiKeyForm)
	s.action("/t/{tenant}/new/api-key", createAPIKey, apiKeyForm)
}

func listAPIKeys(r *request) (page, error) {
	if err := r.need("list-api-keys"); err != nil {
		return page{}, err
	}
	keys, err := r.Client.APIKeys(r.Context())
	if err != nil {
		return page{}, err
	}
	query := client.Query{Search: r.text("search"), Offset: r.offset(), Limit: pageSize}
	keys, total, err := nouns.APIKeys.Select(r.Context(), r.Client, keys, query)
	return page{
		template: "api-keys.html",
		Title:    "API keys",
		Command:  r.command(append([]string{"list", "api-keys"}, flags("--search", query.Search)...)...),
		Data: struct {
			Rows  []api.APIKey
			Pager pager
		}{keys, r.pager(len(keys), total)},
		watch: []string{api.ChangeAPIKey, api.ChangeUser}, // a key depends on its creator
	}, err
}

// apiKeyPage returns a page below the list of keys.
func (r *request) apiKeyPage(template, title string) page {
	command := []string{"create", "api-key", cmp.Or(r.text("name"), "NAME"), "--role", r.text("role", string(cluster.RoleMember))}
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
	back := r.Back(r.Path("api-keys"))
	if !r.confirmed() {
		return r.confirm(confirmation{
			Title:   "Revoke " + key.Name + "?",
			Text:    "Programs that use this key are refused from now on. Last use: " + ago(key.Seen) + ".",
			Button:  "Revoke",
			Cancel:  back,
			Command: r.command("delete", "api-key", key.Name),
		})
	}
	return outcome{to: back, notice: "Revoked " + key.Name + "."}, r.Client.DeleteAPIKey(r.Context(), key.ID)
}
