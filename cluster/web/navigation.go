package web

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
)

// maxSwitcher is how many tenants an operator's switcher lists; the page Tenants has all.
const maxSwitcher = 15

type link struct {
	Title, Path, Icon string
	Current           bool
}

type menu struct {
	Title string
	Links []link
}

// Menus returns the navigation for the caller and the current tenant.
func (v *view) Menus() (menus []menu) {
	add := func(title, prefix string, sections []section) {
		m := menu{Title: title}
		for _, s := range sections {
			if v.May(s.operation) && (prefix != "" || s.clusterWide) {
				m.Links = append(m.Links, link{
					Title:   s.title,
					Path:    prefix + "/" + s.path,
					Icon:    cmp.Or(s.path, "overview"),
					Current: s.path == v.section(),
				})
			}
		}
		if len(m.Links) > 0 {
			menus = append(menus, m)
		}
	}
	tenant := v.Tenant.Name
	if tenant == "" && !v.Caller.Operator {
		if len(v.Caller.Roles) == 0 {
			return nil
		}
		return []menu{{"Tenants", v.Switcher()}}
	}
	add("", tenantPath(tenant), tenantSections)
	add("Data", tenantPath(tenant), dataSections)
	add("Access", tenantPath(tenant), accessSections)
	add("Cluster", "", operatorSections)
	return menus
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
	var here section
	for _, s := range slices.Concat(tenantSections, dataSections) {
		if s.path == v.section() {
			here = s
		}
	}
	names := mapped(v.Caller.Roles, func(m api.Membership) string { return m.TenantName })
	if v.Caller.Operator {
		all := link{Title: "All tenants", Path: "/", Icon: "tenants", Current: v.Tenant.ID == ""}
		if here.clusterWide {
			all.Path += here.path
		}
		if all.Path == "/" && v.login.Tenant != "" {
			all.Path += "?all"
		}
		links = append(links, all)
		tenants, _ := v.Client.Tenants(v.Context()) // the page itself reports a controller that is away
		names = mapped(tenants, func(t api.Tenant) string { return t.Name })
		slices.Sort(names)
	}
	for i, name := range names {
		if v.Caller.Operator && i == maxSwitcher {
			return append(links, link{Title: "More…", Path: "/tenants"})
		}
		links = append(links, link{Title: name, Path: tenantPath(name) + "/" + here.path, Icon: "tenants", Current: name == v.Tenant.Name})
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
