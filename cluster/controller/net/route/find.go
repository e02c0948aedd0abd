package route

import (
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// ID is derived from the route's service, host and path, so it is stable while they are.
func (r Resolved) ID() string {
	return uuid.NewSHA1(uuid.NameSpaceURL, []byte(r.Service.ID+"/"+r.Name())).String()
}

// Of returns the routes of a scope, sorted by host and path.
func Of(r store.Reader, scope string) (routes []Resolved) {
	if scope == state.Operator {
		return Resolve(r, state.AnyHost)
	}
	hosts := map[string]bool{}
	for s := range state.Services.By(r, state.ByHost, state.AnyHost) {
		if s.Tenant != scope {
			continue
		}
		for _, route := range s.Spec.Routes {
			hosts[route.Host] = true
		}
	}
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		routes = append(routes, ofHost(r, scope, host)...)
	}
	return routes
}

func ofHost(r store.Reader, scope, host string) []Resolved {
	return slices.DeleteFunc(Resolve(r, host), func(route Resolved) bool { return scope != state.Operator && route.Service.Tenant != scope })
}

// Find looks up a route in a scope by id, by host and path, or by URL. If several match, it returns
// the admitted one.
func Find(r store.Reader, scope, ref string) (Resolved, error) {
	var found []Resolved
	if cluster.ValidID(ref) {
		found = slices.DeleteFunc(Of(r, scope), func(route Resolved) bool { return route.ID() != ref })
	} else if wanted, err := parseTarget(ref); err == nil {
		found = slices.DeleteFunc(ofHost(r, scope, wanted.Host), func(route Resolved) bool { return route.Path != wanted.Path })
	}
	if len(found) == 0 {
		return Resolved{}, state.NoSuch("route", ref)
	}
	if at := slices.IndexFunc(found, Resolved.Admitted); at >= 0 {
		return found[at], nil
	}
	if slices.ContainsFunc(found, func(route Resolved) bool { return route.Service.Tenant != found[0].Service.Tenant }) {
		return Resolved{}, state.Ambiguous("route", ref)
	}
	return found[0], nil
}

// target is a URL with a canonical host and path. Its scheme may be empty.
type target struct{ Scheme, Host, Path string }

// parseTarget reads a URL whose scheme is optional. Its error reads as a sentence when it follows
// the quoted text.
func parseTarget(text string) (t target, err error) {
	if !strings.Contains(text, "://") {
		text = "//" + text
	}
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Scheme != "" && u.Scheme != "http" && u.Scheme != "https":
		return t, errors.New("is not a URL such as https://shop.example.org/cart")
	case u.Port() != "" && u.Port() != "80" && u.Port() != "443":
		return t, errors.New("has a port that the ingress does not serve; leave it out")
	}
	t = target{Scheme: u.Scheme, Path: cluster.Route{Path: u.Path}.Canonical().Path}
	t.Host, err = cluster.CanonicalHost(u.Hostname())
	return t, err
}
