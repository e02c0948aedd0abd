package nouns

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
)

// RouteEdit adds and removes routes by their names, as in api.example.org/v1.
type RouteEdit struct {
	Add, Remove []string
	Port        int // of the added routes; zero is the default
}

// Empty reports whether the edit asks for nothing.
func (e RouteEdit) Empty() bool { return len(e.Add)+len(e.Remove) == 0 && e.Port == 0 }

// Apply returns the edited routes. Adding one that exists changes only its port, so that it cannot
// lose its allow list. A new one gets the certificate that its host has. It also gets the allow
// list and the options of a route that the edit removes, so that renaming a route does not open it.
func (e RouteEdit) Apply(routes []cluster.Route) ([]cluster.Route, error) {
	if e.Port != 0 && len(e.Add) == 0 {
		return nil, fmt.Errorf("%w: --port needs --host", cluster.ErrInvalid)
	}
	routes = append([]cluster.Route{}, routes...)
	index := func(wanted cluster.Route) int {
		return slices.IndexFunc(routes, func(r cluster.Route) bool { return r.Host == wanted.Host && r.Path == wanted.Path })
	}
	var allow []string
	var options cluster.Route
	for _, name := range e.Remove {
		at := index(routeNamed(name))
		if at < 0 {
			return nil, fmt.Errorf("route %q: %w: the service has no such route; see `ciao list routes`", name, cluster.ErrNotFound)
		}
		if listed := routes[at].Allow; len(listed) > 0 && len(e.Add) > 0 {
			if allow != nil && !slices.Equal(allow, listed) {
				return nil, fmt.Errorf("%w: the removed routes allow different clients; replace one route at a time", cluster.ErrInvalid)
			}
			allow = listed
		}
		if own := (cluster.Route{}).WithOptionsOf(routes[at]); !own.Equal(cluster.Route{}) && len(e.Add) > 0 {
			if !options.Equal(cluster.Route{}) && !options.Equal(own) {
				return nil, fmt.Errorf("%w: the removed routes have different options; replace one route at a time", cluster.ErrInvalid)
			}
			options = own
		}
		routes = slices.Delete(routes, at, at+1)
	}
	for _, name := range e.Add {
		added := routeNamed(name)
		if at := index(added); at >= 0 {
			routes[at].Port = cmp.Or(e.Port, routes[at].Port)
			continue
		}
		if at := slices.IndexFunc(routes, func(r cluster.Route) bool { return r.Host == added.Host }); at >= 0 {
			added.Certificate = routes[at].Certificate
		}
		added.Port, added.Allow = e.Port, allow
		added = added.WithOptionsOf(options)
		added.StripPrefix = added.StripPrefix && added.Path != ""
		routes = append(routes, added)
	}
	return routes, nil
}

// routeNamed leaves a URL in the host, where the controller refuses it with the remedy.
func routeNamed(name string) cluster.Route {
	host, path, _ := strings.Cut(name, "/")
	if strings.Contains(name, "://") {
		return cluster.Route{Host: name}
	}
	return cluster.Route{Host: host, Path: "/" + path}.Canonical()
}
