package web

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// routeForm is the data of route-form.html.
type routeForm struct {
	Services []api.Service // to choose from, for a new route
	Service  api.Service   // of an edited route, or the chosen one
	Stored   cluster.Route // the defaults of the fields
	Tag      string        // of Service, if the form edits a route
	Secrets  []string
	Left     int
}

// Port is the default of its field.
func (f routeForm) Port() string { return nonzero(f.Stored.Port) }

// Allow is the default of its field.
func (f routeForm) Allow() string { return strings.Join(f.Stored.Allow, "\n") }

// typedRoute reads the fields of a route. A form may lack all but the host.
func (r *request) typedRoute() (cluster.Route, error) {
	route := cluster.Route{
		Host:        r.text("host"),
		Path:        r.text("path"),
		Protocol:    cluster.RouteProtocol(r.text("protocol")),
		Allow:       r.lines("allow"),
		Redirect:    r.text("redirect"),
		Certificate: r.text("certificate"),
	}
	if text := r.text("route-port"); text != "" {
		var err error
		if route.Port, err = strconv.Atoi(text); err != nil || route.Port < 1 {
			return route, invalid("the port is %.20q; enter a number from 1 to 65535", text)
		}
	}
	var problems cluster.Problems
	if problems.AddRoutes("routes", []cluster.Route{route}); len(problems) > 0 {
		return route, invalid("%s", strings.Join(mapped(problems, func(p cluster.FieldError) string { return routeLabel(p.Path) + p.Problem }), "\n"))
	}
	return route.Canonical(), nil
}

// routeLabel turns a path such as routes[0].allow[1] into the name of its field.
func routeLabel(path string) string {
	if !strings.HasPrefix(path, "routes") {
		return path + ": "
	}
	_, field, _ := strings.Cut(path, ".")
	field, _, _ = strings.Cut(field, "[")
	return cmp.Or(field, "route") + ": "
}

// firstRoutes reads the template "field-host" of a form that creates a service.
func (r *request) firstRoutes() ([]cluster.Route, error) {
	if r.text("host") == "" && r.text("route-port") == "" {
		return nil, nil
	}
	route, err := r.typedRoute()
	return []cluster.Route{route}, err
}

// hostFlags returns the flags of the fields host, path and route-port.
func (r *request) hostFlags(stored cluster.Route) []string {
	name := r.text("host", stored.Host) + r.text("path", stored.Path)
	return flags("--host", name, "--port", r.text("route-port", nonzero(stored.Port)))
}

// routeCommand returns the command that gives a service the typed route. Most keys have no flag.
func (r *request) routeCommand(service string, stored cluster.Route) string {
	others := r.text("protocol", string(stored.Protocol)) + r.text("redirect", stored.Redirect) + r.text("certificate", stored.Certificate)
	if others+r.text("allow", stored.Allow...) != "" {
		return r.command("apply", "-f", "MANIFEST")
	}
	stored.Host = cmp.Or(stored.Host, "HOST")
	return r.command(append([]string{"update", "service", argument(service, "SERVICE")}, r.hostFlags(stored)...)...)
}

func newRouteForm(r *request) (p page, err error) {
	form := routeForm{Left: r.quotaLeft(api.QuotaRoutes)}
	if form.Services, err = r.Client.Services(r.Context()); err != nil {
		return p, err
	}
	if form.Secrets, err = r.secretNames(); err != nil {
		return p, err
	}
	sorting.Sort(form.Services, nouns.ByName(nouns.Services.Name))
	for n, s := range form.Services {
		if n == 0 || s.ID == r.text("service") {
			form.Service = s
		}
	}
	p, err = routePages.newForm(r, "Add a route", r.routeCommand(form.Service.Name, cluster.Route{}), form)
	p.template = "route-form.html"
	return p, err
}

func addRoute(r *request) (outcome, error) {
	route, err := r.typedRoute()
	if err != nil {
		return outcome{}, err
	}
	s, tag, err := r.Client.ServiceWithTag(r.Context(), r.text("service"))
	if err != nil {
		return outcome{}, err
	}
	return r.setRoutes(s, tag, append(s.Routes, route), "Route "+route.Name()+" was added.")
}

// storedRoute returns the service of the route that the address names, its ETag, and the route's
// index in it. Unlike an api.Route, that entry has no defaults filled in.
func (r *request) storedRoute() (s api.Service, tag string, at int, err error) {
	if err := r.need("set-routes"); err != nil {
		return s, "", 0, err
	}
	route, err := routePages.get(r)
	if err == nil {
		s, tag, err = r.Client.ServiceWithTag(r.Context(), route.Service)
	}
	if at = slices.IndexFunc(s.Routes, func(stored cluster.Route) bool { return stored.Name() == route.Name }); at < 0 && err == nil {
		err = cluster.NotFound("route", route.Name)
	}
	return s, tag, at, err
}

func editRouteForm(r *request) (page, error) {
	s, tag, at, err := r.storedRoute()
	if err != nil {
		return page{}, err
	}
	form := routeForm{Service: s, Stored: s.Routes[at], Tag: cmp.Or(r.PostForm.Get("tag"), tag)}
	if r.Method != http.MethodPost {
		r.Form = url.Values{} // the author of a link must not choose who is allowed
	}
	form.Secrets, err = r.secretNames()
	shown := api.Route{ID: r.PathValue("ref"), Name: form.Stored.Name()}
	p := routePages.itemForm(r, "edit", shown, r.routeCommand(s.Name, form.Stored), form)
	p.template, p.watch = "route-form.html", nil // an update would change Tag beneath the fields
	return p, err
}

func editRoute(r *request) (outcome, error) {
	s, _, at, err := r.storedRoute()
	if err != nil {
		return outcome{}, err
	}
	restricted := len(s.Routes[at].Allow) > 0
	typed, err := r.typedRoute()
	if err != nil {
		return outcome{}, err
	}
	s.Routes[at] = typed.WithOptionsOf(s.Routes[at]) // the form has no fields for them
	switch listed, everybody := len(s.Routes[at].Allow) > 0, r.text("everybody") != ""; {
	case restricted && !listed && !everybody:
		return outcome{}, invalid("the list of allowed clients is empty; enter them, or tick Allow everybody")
	case listed && everybody:
		return outcome{}, invalid("the list of allowed clients would not apply; clear it, or untick Allow everybody")
	}
	return r.setRoutes(s, r.PostForm.Get("tag"), s.Routes, "Route "+s.Routes[at].Name()+" was changed.")
}

func removeRoute(r *request) (outcome, error) {
	s, tag, at, err := r.storedRoute()
	if err != nil {
		return outcome{}, err
	}
	route := s.Routes[at]
	if r.confirmed() {
		return r.setRoutes(s, tag, slices.Delete(s.Routes, at, at+1), "Route "+route.Name()+" was removed.")
	}
	text := route.URL() + " stops leading to " + s.Name + ", which keeps running."
	if s.Project != "" {
		text += " If the files of project " + s.Project + " have the route, deploying them again restores it."
	}
	return r.confirm(confirmation{
		Title:   "Remove route " + route.Name() + "?",
		Text:    text,
		Button:  "Remove route",
		Cancel:  r.Back(r.Path("routes", r.PathValue("ref"))),
		Command: r.command("update", "service", s.Name, "--remove-host", route.Name()),
	})
}

// setRoutes replaces a service's routes unless it has changed, and leads to its page.
func (r *request) setRoutes(s api.Service, tag string, routes []cluster.Route, notice string) (outcome, error) {
	for _, text := range deploy.ExposureOfRoutes(r.Context(), r.Client, s, routes).Warnings {
		notice += " Warning: " + text + "."
	}
	_, err := r.Client.IfUnchanged(tag).SetRoutes(r.Context(), s.ID, routes)
	if cluster.CauseOf(err) == cluster.CauseChanged {
		err = fmt.Errorf("%w: %s has changed since you opened this form, so nothing was done; open it again", cluster.ErrConflict, s.Name)
	} else if errors.Is(err, cluster.ErrInvalid) {
		err = relabel(err, routeLabel)
	}
	return outcome{to: r.Path("services", s.Name), notice: notice}, err
}
