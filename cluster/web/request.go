package web

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/access"
	"github.com/ciaocloud/ciao/cluster/web/internal/live"
)

// request is a request of an authenticated browser. Templates see its exported names.
type request struct {
	*http.Request
	Caller  api.Caller
	Tenant  api.Tenant     // that the address names; zero on pages of the whole cluster
	Client  *client.Client // acts for Tenant
	Problem *api.Problem   // why the submitted form was refused

	site    *Site
	w       http.ResponseWriter
	refusal error // the cause of Problem
	login   Login
	rights  access.Caller // Caller, for the table of roles

	workloadNames []string // for the filter of the list of instances
}

// handler resolves the caller and the tenant, and shows an error that serve returns. serve must
// not return one after it has begun to write to r.w.
func (s *Site) handler(serve func(r *request) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, plain *http.Request) {
		login := plain.Context().Value(loginKey{}).(Login)
		r := &request{Request: plain, Client: login.Client, site: s, w: w, login: login}
		if live.Requested(plain) && !s.pulses.of(login.Key).answers(login.Client) { // identify could hang
			live.Refuse(w, "online", false)
			return
		}
		err := r.identify()
		if r.heldBack(err) {
			err = leadToEnrolment(r)
		} else if err == nil {
			err = r.bounded(serve)
		}
		if err != nil {
			r.fail(err)
		}
	})
}

// bounded counts every request against a limit, also a download that claims to be a stream.
func (r *request) bounded(serve func(r *request) error) error {
	open, most := &r.site.requests, requestLimit
	if live.Requested(r.Request) {
		open, most = &r.site.streams, streamLimit
	}
	release, err := open.take(r.Caller.Name, r.share(), most)
	if err != nil {
		return err
	}
	defer release()
	return serve(r)
}

func (r *request) identify() error {
	all := r.login.Client.ForTenant("")
	caller, err := all.Caller(r.Context())
	if err != nil {
		return err
	}
	r.Caller, r.Tenant, r.Client = caller, api.Tenant{}, all
	r.rights = access.Caller{Name: caller.Name, User: caller.User, By: caller.By, Operator: caller.Operator, Roles: map[string]cluster.Role{}}
	for _, m := range caller.Roles {
		r.rights.Roles[m.Tenant] = m.Role
	}
	name := r.PathValue("tenant")
	if name == "" {
		return nil
	}
	if i := slices.IndexFunc(caller.Roles, func(m api.Membership) bool { return m.TenantName == name }); i >= 0 {
		r.Tenant = api.Tenant{ID: caller.Roles[i].Tenant, Name: name}
	} else if len(caller.Roles) == 0 && !caller.Operator {
		return fmt.Errorf("%w: you have no role yet; ask an owner of the tenant to give %s one", cluster.ErrPermission, caller.Name)
	} else if r.Tenant, err = all.Tenant(r.Context(), name); err != nil {
		return err
	}
	r.Client = all.ForTenant(r.Tenant.ID)
	return nil
}

// May reports whether the caller may call an operation of the API in the current tenant.
func (r *request) May(operation string) bool { return r.rights.May(operation, r.Tenant.ID) }

// Role is the caller's role in the current tenant.
func (r *request) Role() cluster.Role { return r.rights.RoleIn(r.Tenant.ID) }

// need refuses a page whose only purpose is an operation that the caller may not call.
func (r *request) need(operation string) error { return r.rights.Check(operation, r.Tenant.ID) }

// Path returns the address of a page of the current tenant. It escapes the segments.
func (r *request) Path(segments ...string) string { return pathIn(r.Tenant.Name, segments...) }

func pathIn(tenant string, segments ...string) string {
	return tenantPath(tenant) + "/" + strings.Join(mapped(segments, url.PathEscape), "/")
}

// With returns the page's address with query parameters replaced, given as names and values. An
// empty value removes one.
func (r *request) With(pairs ...string) string {
	query := r.URL.Query()
	for i := 0; i+1 < len(pairs); i += 2 {
		query.Set(pairs[i], pairs[i+1])
	}
	for name := range query {
		if query.Get(name) == "" {
			query.Del(name)
		}
	}
	return (&url.URL{Path: r.URL.Path, RawQuery: query.Encode()}).RequestURI()
}

// Here is the address to return to after a form on this page, for the hidden field back.
func (r *request) Here() string {
	if r.Method == http.MethodPost {
		return r.Back(r.Path())
	}
	return r.With()
}

// Back returns the form's field back if that is an address of this site, and else the fallback.
func (r *request) Back(fallback string) string {
	return cmp.Or(LocalAddress(r.PostForm.Get("back")), fallback)
}

// LocalAddress returns an address if a redirect to it stays on this site, and else "".
func LocalAddress(address string) string {
	// Browsers read a backslash as a slash, and http.Redirect can move one to the start, even from
	// the fragment.
	parsed, err := url.Parse(address)
	if err != nil || !strings.HasPrefix(address, "/") || strings.HasPrefix(address, "//") || strings.Contains(address+parsed.Path, `\`) {
		return ""
	}
	return address
}

// Value returns a field of the submitted form or the query, or the default if it is absent.
func (r *request) Value(name string, otherwise ...string) string {
	if values := r.Values(name); len(values) > 0 {
		return values[0]
	}
	return strings.Join(otherwise, "")
}

// Values returns all values of a field, such as ticked checkboxes.
func (r *request) Values(name string) []string {
	if r.Form == nil {
		return r.URL.Query()[name]
	}
	return r.Form[name]
}

// text is Value without surrounding white space.
func (r *request) text(name string, otherwise ...string) string {
	return strings.TrimSpace(r.Value(name, otherwise...))
}

// lines returns the non-empty lines of a text area.
func (r *request) lines(name string) (lines []string) {
	for line := range strings.Lines(r.Value(name)) {
		if line = strings.TrimSpace(line); line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

// names maps ids to names for display. An id without a name is left out.
func (r *request) names(ids ...string) map[string]string {
	ids = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(ids))), func(id string) bool { return id == "" })
	if len(ids) == 0 {
		return nil
	}
	names, _ := r.Client.Names(r.Context(), ids) // the page is useful without
	return names
}
