package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode"

	"golang.org/x/net/idna"
)

// Route makes the ingress send the requests for a host and a path to a service.
type Route struct {
	Host        string        `json:"host" doc:"DNS name that clients use"`
	Path        string        `json:"path,omitempty" null:"refused" want:"a prefix such as /api" doc:"prefix of whole path segments; / by default"`
	Port        int           `json:"port,omitempty" doc:"port of the instances; by default that of the health check, or the workload's only TCP port"`
	Protocol    RouteProtocol `json:"protocol,omitempty" doc:"what the instances speak: http, or h2c for gRPC; http by default"`
	Allow       []string      `json:"allow,omitzero" required:"false" null:"refused" want:"a list of clients such as [10.8.0.0/16]" maxItems:"64" doc:"addresses or prefixes of the clients that may use it; all by default"`
	Redirect    string        `json:"redirect,omitempty" doc:"another host, to which clients are redirected"`
	Certificate string        `json:"certificate,omitempty" doc:"a secret with a PEM chain and key, or none for plain HTTP; by default the cluster orders one"`

	Password    string            `json:"password,omitempty" null:"refused" want:"the name of a secret" doc:"a secret in htpasswd format, with the users who may pass HTTP basic authentication"`
	ForwardAuth *ForwardAuth      `json:"forward_auth,omitempty" null:"refused" want:"a mapping such as {url: 'http://auth:9091/verify'}" doc:"a service that must approve each request"`
	RateLimit   *RateLimit        `json:"rate_limit,omitempty" null:"refused" want:"a mapping such as {requests: 10, per: 1s}" doc:"the most requests of each client, on each ingress node"`
	Headers     map[string]string `json:"headers,omitempty" maxProperties:"32" doc:"headers to set in each response; an empty value removes the header"`
	StripPrefix bool              `json:"strip_prefix,omitempty" doc:"remove path from requests, and pass it in X-Forwarded-Prefix"`
	Compress    bool              `json:"compress,omitempty" doc:"compress text responses with gzip"`
	Affinity    RouteAffinity     `json:"affinity,omitempty" doc:"cookie sends each client to the same instance for as long as that is ready"`
}

// RouteProtocol is the protocol between the ingress and a route's instances.
type RouteProtocol string

// Protocols of routes.
const (
	RouteHTTP RouteProtocol = "http" // HTTP/1.1, with WebSockets; the default
	RouteH2C  RouteProtocol = "h2c"  // HTTP/2 without TLS
)

// NoCertificate is the Route.Certificate of a host that is served over plain HTTP.
const NoCertificate = "none"

// Bounds of routes.
const (
	MaxServiceRoutes = 32
	maxRouteAllow    = 64
	maxRoutePath     = 256
)

// CanonicalHost returns a DNS name in lower case and Punycode, without a final dot. The error is a
// clause about the name, with the remedy.
func CanonicalHost(name string) (string, error) {
	bare := strings.Trim(name, "[]")
	if _, err := netip.ParseAddr(bare); err == nil {
		return "", errors.New("is an address; use a DNS name such as shop.example.org")
	}
	switch {
	case len(name) > 4*253: // Punycode takes quadratic time
		return "", errors.New("is too long for a host name; use at most 253 characters")
	case strings.ContainsAny(name, "/:"):
		return "", errors.New("is not a host name; leave out the scheme, port and path")
	case strings.Contains(name, "*"):
		return "", errors.New("is a wildcard; name each host")
	}
	host, err := idna.Lookup.ToASCII(name)
	host = strings.TrimSuffix(host, ".")
	labels := strings.Split(host, ".")
	badLabel := func(label string) bool { return label == "" || len(label) > 63 }
	if err != nil || len(host) > 253 || slices.ContainsFunc(labels, badLabel) || strings.Trim(labels[len(labels)-1], "0123456789") == "" {
		return "", errors.New("is not a host name; use letters, digits, hyphens and dots, as in shop.example.org")
	}
	return host, nil
}

// InDomain reports whether a canonical host is a domain or is below it.
func InDomain(host, domain string) bool {
	return host == domain || strings.HasSuffix(host, "."+domain)
}

// ParseClientPrefix reads a prefix, or an address as the prefix of that one address.
func ParseClientPrefix(text string) (netip.Prefix, error) {
	if address, err := netip.ParseAddr(text); err == nil && address.Zone() == "" {
		return netip.PrefixFrom(address.Unmap(), address.Unmap().BitLen()), nil
	}
	prefix, err := netip.ParsePrefix(text)
	if err != nil || prefix.Addr().Is4In6() {
		return prefix, fmt.Errorf("%.60q is not an address or a prefix such as 10.8.0.0/16", text)
	}
	return prefix.Masked(), nil
}

// Canonical returns the route as it is stored: equal routes are written alike, and defaults are
// empty. Values that are not valid stay as they are.
func (r Route) Canonical() Route {
	for _, host := range []*string{&r.Host, &r.Redirect} {
		if canonical, err := CanonicalHost(*host); err == nil {
			*host = canonical
		}
	}
	if strings.HasPrefix(r.Path, "/") {
		r.Path = strings.TrimSuffix(path.Clean(r.Path), "/")
	}
	if r.Protocol == RouteHTTP {
		r.Protocol = ""
	}
	r.Allow = slices.Clone(r.Allow)
	for n, text := range r.Allow {
		if prefix, err := ParseClientPrefix(text); err == nil {
			r.Allow[n] = prefix.String()
		}
	}
	return r.withCanonicalOptions()
}

// CanonicalRoutes returns the canonical form of each route; nil for none.
func CanonicalRoutes(routes []Route) (canonical []Route) {
	for _, r := range routes {
		canonical = append(canonical, r.Canonical())
	}
	return canonical
}

// Equal compares all fields.
func (r Route) Equal(o Route) bool {
	return r.Host == o.Host && r.Path == o.Path && r.Port == o.Port && r.Protocol == o.Protocol &&
		r.Redirect == o.Redirect && r.Certificate == o.Certificate && slices.Equal(r.Allow, o.Allow) &&
		r.Password == o.Password && reflect.DeepEqual(r.ForwardAuth, o.ForwardAuth) && reflect.DeepEqual(r.RateLimit, o.RateLimit) &&
		maps.Equal(r.Headers, o.Headers) && r.StripPrefix == o.StripPrefix && r.Compress == o.Compress && r.Affinity == o.Affinity
}

// Name identifies a canonical route: its host and path, as in api.example.org/v1.
func (r Route) Name() string { return r.Host + r.Path }

// URL is where clients reach a canonical route.
func (r Route) URL() string {
	u := url.URL{Scheme: "https", Host: r.Host, Path: r.Path}
	if r.Certificate == NoCertificate {
		u.Scheme = "http"
	}
	return u.String()
}

// PortOf is the port of the route's instances in a workload; zero if the route must name one.
func (r Route) PortOf(spec WorkloadSpec) int {
	if r.Port != 0 {
		return r.Port
	}
	if spec.Health != nil && spec.Health.Port != 0 {
		return spec.Health.Port
	}
	only := 0
	for _, p := range spec.Ports {
		switch {
		case cmp.Or(p.Protocol, TCP) != TCP:
		case only != 0 && only != int(p.Port):
			return 0
		default:
			only = int(p.Port)
		}
	}
	return only
}

// AddRoutes adds the problems of a service's routes that do not depend on its workload.
func (p *Problems) AddRoutes(at string, routes []Route) {
	if len(routes) > MaxServiceRoutes {
		p.Add(at, "must be at most %d", MaxServiceRoutes)
		return
	}
	routes = CanonicalRoutes(routes)
	for n, r := range routes {
		at := fmt.Sprintf("%s[%d]", at, n)
		r.validate(at+".", p)
		for _, other := range routes[:n] {
			if other.Host == r.Host && (other.Path == r.Path || other.Certificate != r.Certificate) {
				p.AddIf(other.Path == r.Path, at, "%.100q is listed twice; remove one", r.Name())
				p.AddIf(other.Path != r.Path, at+".certificate", "differs from that of another route of %.100q; a host has one certificate", r.Host)
				break
			}
		}
	}
}

func (r Route) validate(at string, p *Problems) {
	if _, err := CanonicalHost(r.Host); err != nil {
		p.Add(at+"host", "%.100q %v", r.Host, err)
	}
	odd := func(c rune) bool { return !unicode.IsPrint(c) || strings.ContainsRune(` ?#*%\;`, c) }
	p.AddIf(r.Path != "" && (r.Path[0] != '/' || len(r.Path) > maxRoutePath || strings.ContainsFunc(r.Path, odd)), at+"path",
		"%.100q is not a path prefix; write at most %d bytes such as /api, without patterns, escapes or a query", r.Path, maxRoutePath)
	p.AddIf(r.Port < 0 || r.Port > 65535, at+"port", "must be from 1 to 65535")
	p.AddIf(r.Protocol != "" && r.Protocol != RouteH2C, at+"protocol", "%.40q is not known; use http, or h2c for gRPC", r.Protocol)
	p.AddIf(r.Allow != nil && len(r.Allow) == 0, at+"allow", "is empty; list the clients, or remove the key to allow all")
	p.AddIf(len(r.Allow) > maxRouteAllow, at+"allow", "must be at most %d", maxRouteAllow)
	for n, text := range r.Allow[:min(len(r.Allow), maxRouteAllow)] {
		if _, err := ParseClientPrefix(text); err != nil {
			p.Add(fmt.Sprintf("%sallow[%d]", at, n), "%v", err)
		}
	}
	if r.Redirect != "" {
		if _, err := CanonicalHost(r.Redirect); err != nil {
			p.Add(at+"redirect", "%.100q %v", r.Redirect, err)
		}
		p.AddIf(r.Redirect == r.Host, at+"redirect", "leads to the route's own host; name another one")
		p.AddIf(r.Port != 0 || r.Protocol != "", at+"redirect", "sends no request to an instance; remove port and protocol")
	}
	if r.Certificate != "" && r.Certificate != NoCertificate {
		p.AddSecretName(at+"certificate", r.Certificate)
	}
	r.validateOptions(at, p)
}

// RouteState says whether a route answers.
type RouteState string

// States of a route.
const (
	RouteServing RouteState = "serving"
	RouteWaiting RouteState = "waiting" // for what its cause names
)

// Causes of a route that waits, or that serves with a problem.
const (
	CauseNoIngress   Cause = "no-ingress"  // the ingress is not enabled, or none of its nodes works
	CauseNoDomain    Cause = "no-domain"   // no domain of its tenant covers its host
	CauseHostTaken   Cause = "host-taken"  // another service has its host and path
	CauseNoPort      Cause = "no-port"     // the workload does not say which port to use
	CauseNoRecord    Cause = "no-record"   // a DNS record is missing
	CauseOrdering    Cause = "ordering"    // its first certificate is being ordered
	CauseBudget      Cause = "budget"      // the order waits for its turn
	CauseCA          Cause = "ca"          // the CA is unreachable, or has refused
	CauseCertificate Cause = "certificate" // the certificate is expired, unreadable or for other names
	CauseNoAnswer    Cause = "no-answer"   // its port does not answer from outside the instances
	CauseRequests    Cause = "requests"    // its requests keep failing
	CauseProtection  Cause = "protection"  // it is closed, because one of its protections cannot be applied
)

// RequestRecord describes one request that the ingress has served.
type RequestRecord struct {
	Time     time.Time  `json:"time" doc:"when it arrived"`
	Client   netip.Addr `json:"client"`
	Method   string     `json:"method"`
	Host     string     `json:"host"`
	Path     string     `json:"path" doc:"without the query, and shortened"`
	Status   int        `json:"status"`
	Bytes    int64      `json:"bytes" doc:"of the response's body"`
	Duration Duration   `json:"duration"`
	Instance string     `json:"instance,omitempty" doc:"name of the instance that it was sent to last"`
	Error    string     `json:"error,omitempty" doc:"why the ingress answered it itself"`
}

// StoredRoutes returns routes as a service keeps them: canonical, and with plain HTTP as the
// default for local hosts, which no CA certifies.
func StoredRoutes(routes []Route) []Route {
	routes = CanonicalRoutes(routes)
	for n, r := range routes {
		if IsLocalHost(r.Host) && r.Certificate == "" {
			routes[n].Certificate = NoCertificate
		}
	}
	return routes
}

// IsLocalHost reports whether clients resolve a host to their own machine, without DNS (RFC 6761).
func IsLocalHost(host string) bool { return InDomain(host, "localhost") }
