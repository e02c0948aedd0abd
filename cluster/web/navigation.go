package web

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// maxSwitcher is how many tenants an operator's switcher lists; the page Tenants has all.
const maxSwitcher = 15

type link struct {
	Title, Path, Icon string
	Current           bool
}

type menu struct {
	Title, Icon string
	Links       []link
	Open        bool
}

// Menus returns the navigation for the caller and the current tenant. The current page's group is
// open, or else the first.
func (v *view) Menus() (menus []menu) {
	if v.Tenant.Name == "" && !v.Caller.Operator {
		if len(v.Caller.Roles) == 0 {
			return nil
		}
		return []menu{{Title: "Tenants", Icon: "tenants", Links: v.Switcher(), Open: true}}
	}
	open, current := -1, v.section()
	for _, g := range groups {
		m := menu{Title: g.title, Icon: g.icon}
		for _, s := range g.sections {
			path := v.sectionPath(s)
			if path == "" {
				continue
			}
			m.Links = append(m.Links, link{Title: s.title, Path: path, Icon: cmp.Or(s.path, "overview"), Current: s.path == current})
			if g.title != "" && (open < 0 || s.path == current) {
				open = len(menus)
			}
		}
		if len(m.Links) > 0 {
			menus = append(menus, m)
		}
	}
	if open >= 0 {
		menus[open].Open = true
	}
	return menus
}

// sectionPath returns the address of a section, or "" if the caller does not have it here.
func (r *request) sectionPath(s section) string {
	switch {
	case !r.May(s.operation), s.scope == tenantOnly && r.Tenant.ID == "":
		return ""
	case s.scope == clusterOnly:
		return "/" + s.path
	}
	return r.Path(s.path)
}

// section is the first segment of the path after the tenant, unless the page names another.
func (v *view) section() string {
	first, _, _ := strings.Cut(strings.TrimPrefix(v.URL.Path, tenantPath(v.Tenant.Name)+"/"), "/")
	if first = cmp.Or(v.Section, first); slices.Contains(backupTabs, first) {
		return backupTabs[0]
	}
	return first
}

// Switcher links to the current section in each of the caller's tenants.
func (v *view) Switcher() (links []link) {
	here := sectionAt(v.section())
	if here.scope == clusterOnly {
		here = section{}
	}
	tenants := mapped(v.Caller.Roles, func(m api.Membership) api.Tenant { return api.Tenant{ID: m.Tenant, Name: m.TenantName} })
	if v.Caller.Operator {
		all := link{Title: "All tenants", Path: "/", Icon: "tenants", Current: v.Tenant.ID == ""}
		if here.scope == anywhere {
			all.Path += here.path
		}
		if all.Path == "/" && v.login.Tenant != "" {
			all.Path += "?all"
		}
		links = append(links, all)
		tenants, _ = v.Client.Tenants(v.Context()) // the page itself reports a controller that is away
		sorting.Sort(tenants, func(a, b api.Tenant) int { return cmp.Compare(a.Name, b.Name) })
	}
	for i, tenant := range tenants {
		if v.Caller.Operator && i == maxSwitcher {
			return append(links, link{Title: "More…", Path: "/tenants"})
		}
		to := link{Title: tenant.Name, Path: pathIn(tenant.Name), Icon: "tenants", Current: tenant.Name == v.Tenant.Name}
		if v.rights.May(here.operation, tenant.ID) {
			to.Path += here.path
		}
		links = append(links, to)
	}
	return links
}

// tenantPath is the prefix of a tenant's pages, and empty for those of the whole cluster.
func tenantPath(name string) string {
	if name == "" {
		return ""
	}
	return "/t/" + url.PathEscape(name)
}

// preferences are kept in cookies; the first value is the default.
var preferences = map[string][]string{"theme": {"system", "light", "dark"}, "shortcuts": {"on", "off"}}

// Preference returns the browser's choice of theme or shortcuts.
func (r *request) Preference(name string) string {
	if cookie, err := r.Cookie("ciao-" + name); err == nil && slices.Contains(preferences[name], cookie.Value) {
		return cookie.Value
	}
	return preferences[name][0]
}

func setPreferences(r *request) (outcome, error) {
	const year = 365 * 24 * 60 * 60
	for name, allowed := range preferences {
		if value := r.PostFormValue(name); slices.Contains(allowed, value) {
			http.SetCookie(r.w, &http.Cookie{Name: "ciao-" + name, Value: value, Path: "/", MaxAge: year, HttpOnly: true, SameSite: http.SameSiteLaxMode})
		}
	}
	return outcome{to: r.Back("/")}, nil
}

func mapped[T, O any](items []T, convert func(T) O) []O {
	out := make([]O, len(items))
	for i, item := range items {
		out[i] = convert(item)
	}
	return out
}
