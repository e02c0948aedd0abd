package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
)

// RouteKeys declare the routes of a service, in a manifest and in a Compose file's x-ciao.
type RouteKeys struct {
	// a host name at which the ingress serves it; short for one more item of `routes`
	Host string `yaml:"host"`
	// the port of the routes that name none
	Port int `yaml:"port"`
	// the URLs at which the ingress serves it
	Listed []cluster.Route `yaml:"routes" like:"{host: shop.example.org, path: /api, port: 8080}" nulls:"empty"`

	// `allow` for the route of `host`; not with `routes`
	Allow []string `yaml:"allow" null:"refused" want:"a list of clients such as [10.8.0.0/16]"`
	// `password` for the route of `host`; not with `routes`
	Password string `yaml:"password" null:"refused" want:"the name of a secret"`
	// `forward_auth` for the route of `host`; not with `routes`
	ForwardAuth *cluster.ForwardAuth `yaml:"forward_auth" null:"refused" want:"a mapping such as {url: 'http://auth:9091/verify'}"`
}

// protectionKeys may stand beside host.
var protectionKeys = []string{"allow", "password", "forward_auth"}

// Expand returns the canonical routes, with that of Host last. written reports whether the file has
// a key.
func (k RouteKeys) Expand(written func(key string) bool) (routes []cluster.Route, problems cluster.Problems) {
	routes = slices.Clone(k.Listed)
	if k.Host != "" {
		routes = append(routes, cluster.Route{Host: k.Host, Allow: k.Allow, Password: k.Password, ForwardAuth: k.ForwardAuth})
	}
	for _, key := range protectionKeys {
		switch {
		case !written(key):
		case written("routes"): // they would stay open, although port applies to them
			problems.Add(key, "would protect only the route of host; move it into each item of routes that it should protect")
		case !written("host"):
			problems.Add(key, "protects the route of host, and there is none; add host")
		}
	}
	badPort := written("port") && (k.Port < 1 || k.Port > 65535)
	problems.AddIf(badPort, "port", "must be from 1 to 65535")
	for n, r := range routes {
		if r.Port == 0 && r.Redirect == "" && !badPort {
			routes[n].Port = k.Port
		}
	}
	problems.AddIf(len(routes) == 0 && written("port") && !written("host"), "port", "is the port of routes, and there is none; add host, or remove port")
	problems.AddRoutes("routes", routes)
	for n := range problems {
		problems[n].Path = k.Key(problems[n].Path)
	}
	return cluster.CanonicalRoutes(routes), problems
}

// Key returns the written key for a path into the expanded routes.
func (k RouteKeys) Key(path string) string {
	rest, found := strings.CutPrefix(path, fmt.Sprintf("routes[%d]", len(k.Listed)))
	switch {
	case k.Host == "" || !found:
		return path
	case slices.ContainsFunc(protectionKeys, func(key string) bool { return strings.HasPrefix(rest, "."+key) }):
		return rest[1:]
	}
	return "host"
}

// RouteClaims has the routes of each host among the files that are read together. The controller
// lets the services of one project contradict each other, so that a route can move between them.
type RouteClaims map[string][]routeClaim

type routeClaim struct {
	cluster.Route
	service string
}

// Claim records the canonical routes of a service, and reports those that contradict another
// service's.
func (c RouteClaims) Claim(service string, routes []cluster.Route) (problems cluster.Problems) {
	for n, r := range routes {
		path, others := fmt.Sprintf("routes[%d]", n), c[r.Host]
		switch at := slices.IndexFunc(others, func(o routeClaim) bool { return o.service != service && o.Path == r.Path }); {
		case at >= 0:
			problems.Add(path, "%.100q is a route of service %s, too; give one of them another host or path", r.Name(), others[at].service)
		case len(others) > 0 && others[0].Certificate != r.Certificate:
			problems.Add(path, "service %s has another certificate for %.100q, and a host has only one; use the same", others[0].service, r.Host)
		default:
			c[r.Host] = append(others, routeClaim{r, service})
		}
	}
	return problems
}

// routes returns the routes of a manifest's service, and adds their problems.
func (r *reading) routes(file serviceFile, in part) []cluster.Route {
	routes, problems := file.Expand(in.has)
	problems.AddIf(file.Host == "" && in.has("host"), "host", "is empty; name a host such as shop.example.org, or remove the key")
	if r.routeClaims == nil {
		r.routeClaims = RouteClaims{}
	}
	if len(problems) == 0 {
		problems = r.routeClaims.Claim(file.Name, routes)
	}
	for _, p := range problems {
		r.add(in, file.Key(p.Path), p.Problem)
	}
	return routes
}
