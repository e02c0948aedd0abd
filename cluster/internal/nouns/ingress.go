package nouns

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Routes are the hosts and paths of services. They change with their service.
var Routes = Noun[api.Route]{
	Plural:   "routes",
	Name:     func(r api.Route) string { return r.Name },
	Tenant:   func(r api.Route) string { return r.Tenant },
	Columns:  "host, path, service, state, certificate",
	Details:  "name, url, state, reason, service, redirect, ready, protocol, allow, password, forward auth, rate limit, options, secret, issuer, expires, renews, project, tenant, id",
	Optional: "redirect, allow, password, forward auth, rate limit, options, secret, issuer, expires, renews",
	Values: map[string]func(api.Route) string{
		"host":         func(r api.Route) string { return r.Host },
		"path":         func(r api.Route) string { return cmp.Or(r.Path, "/") },
		"service":      routeTarget,
		"certificate":  routeCertificate,
		"redirect":     func(r api.Route) string { return r.Redirect },
		"protocol":     func(r api.Route) string { return string(cmp.Or(r.Protocol, cluster.RouteHTTP)) },
		"allow":        func(r api.Route) string { return strings.Join(r.Allow, ", ") },
		"password":     func(r api.Route) string { return r.Password },
		"forward auth": func(r api.Route) string { return cmp.Or(r.ForwardAuth, &cluster.ForwardAuth{}).URL },
		"rate limit":   rateLimit,
		"options":      routeOptions,
		"secret": func(r api.Route) string {
			if r.Certificate == cluster.NoCertificate {
				return ""
			}
			return r.Certificate
		},
		"issuer":  func(r api.Route) string { return issued(r).Issuer },
		"expires": func(r api.Route) string { return day(issued(r).NotAfter) },
		"renews":  func(r api.Route) string { return day(issued(r).RenewAt) },
	},
	List: (*client.Client).Routes,
	Get:  (*client.Client).Route,

	Attention: func(r api.Route) *cluster.Concern { return r.Attention },
}

func rateLimit(r api.Route) string {
	if r.RateLimit == nil {
		return ""
	}
	l := r.RateLimit.WithDefaults()
	return fmt.Sprintf("%d requests per %s for each client, %d at once", l.Requests, l.Per, l.Burst)
}

func routeOptions(r api.Route) string {
	var all []string
	for option, set := range map[string]bool{"affinity": r.Affinity != "", "compress": r.Compress, "strip_prefix": r.StripPrefix} {
		if set {
			all = append(all, option)
		}
	}
	for name := range r.Headers {
		all = append(all, "header "+name)
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

func routeTarget(r api.Route) string {
	if r.Port == 0 {
		return r.Service
	}
	return fmt.Sprintf("%s:%d", r.Service, r.Port)
}

// routeCertificate is the last column of a list, so it also holds the reason.
func routeCertificate(r api.Route) string {
	var parts []string
	switch {
	case r.State != cluster.RouteServing:
	case r.Issued != nil:
		parts = append(parts, "until "+day(r.Issued.NotAfter))
	case r.Certificate == cluster.NoCertificate:
		parts = append(parts, "none")
	}
	if reason := reasonOr(r.Reason, r.Attention); reason != "" {
		parts = append(parts, reason)
	}
	return strings.Join(parts, "; ")
}

func issued(r api.Route) api.RouteCertificate { return *cmp.Or(r.Issued, &api.RouteCertificate{}) }

func day(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.DateOnly)
}

// URLs lists where clients reach routes.
func URLs(routes []cluster.Route) string {
	urls := make([]string, len(routes))
	for n, r := range routes {
		urls[n] = client.LocalURLs(r.URL())
	}
	return strings.Join(urls, ", ")
}

// Domains are the DNS names below which a tenant may have routes.
var Domains = Noun[api.Domain]{
	Plural:   "domains",
	Name:     func(d api.Domain) string { return d.Name },
	Tenant:   func(d api.Domain) string { return d.Tenant },
	Columns:  "name, state, routes, wildcard, age, reason",
	Details:  "name, state, reason, record, value, routes, wildcard, tenant, created, age, id",
	Optional: "reason, record, value",
	Values: map[string]func(api.Domain) string{
		"wildcard": func(d api.Domain) string { return Yes(d.Wildcard) },
		"age":      func(d api.Domain) string { return Age(d.Created) },
	},
	List:   (*client.Client).Domains,
	Get:    (*client.Client).Domain,
	Remove: (*client.Client).DeleteDomain,
}

// Ingress has the details of the cluster's ingress. There is only one, so it has no List or Get.
// The fields that only operators see are optional.
var Ingress = Noun[api.Ingress]{
	Name:     func(api.Ingress) string { return "ingress" },
	Details:  "state, addresses, nodes, problems, floating address, trusted proxies, proxy protocol, terms, email, acme directory, acme ca, eab key id, dns hook, web",
	Optional: "nodes, problems, floating address, trusted proxies, proxy protocol, terms, email, acme directory, acme ca, eab key id, dns hook, web",
	Values: map[string]func(api.Ingress) string{
		"state": func(i api.Ingress) string {
			if i.Enabled {
				return "enabled"
			}
			return "disabled"
		},
		"addresses":        func(i api.Ingress) string { return addressList(i.Addresses) },
		"nodes":            ingressNodes,
		"problems":         IngressProblems,
		"floating address": floatingAddress,
		"trusted proxies":  func(i api.Ingress) string { return strings.Join(i.TrustedProxies, ", ") },
		"proxy protocol":   func(i api.Ingress) string { return strings.Join(i.ProxyProtocol, ", ") },
		"eab key id":       func(i api.Ingress) string { return i.EABKeyID },
		"terms": func(i api.Ingress) string {
			switch {
			case i.AcceptedTerms:
				return "accepted"
			case len(i.Nodes) > 0:
				return "not accepted, so no certificate is ordered"
			}
			return ""
		},
		"acme ca":  func(i api.Ingress) string { return Yes(i.ACMECA != "") },
		"dns hook": func(i api.Ingress) string { return Yes(i.DNSHook) },
		"web": func(i api.Ingress) string {
			if i.Web == nil {
				return ""
			}
			return fmt.Sprintf("%s (%s)", i.Web.URL, cmp.Or(i.Web.Reason, string(i.Web.State)))
		},
	},

	Attention: func(i api.Ingress) *cluster.Concern { return i.Attention },
}

func addressList(addresses []netip.Addr) string {
	texts := make([]string, len(addresses))
	for n, address := range addresses {
		texts[n] = address.String()
	}
	return strings.Join(texts, ", ")
}

func ingressNodes(i api.Ingress) string {
	var texts []string
	for _, n := range i.Nodes {
		texts = append(texts, fmt.Sprintf("%s (%s)", n.Hostname, n.State))
	}
	return strings.Join(texts, ", ")
}

// IngressProblems lists the reasons of the ingress's nodes.
func IngressProblems(i api.Ingress) string {
	var texts []string
	for _, n := range i.Nodes {
		if n.Reason != "" {
			texts = append(texts, "node "+n.Hostname+": "+n.Reason)
		}
	}
	return strings.Join(texts, "; ")
}

func floatingAddress(i api.Ingress) string {
	if !i.Address.IsValid() {
		return ""
	}
	for _, n := range i.Nodes {
		if n.HoldsAddress {
			return fmt.Sprintf("%s (on %s)", i.Address, n.Hostname)
		}
	}
	return fmt.Sprintf("%s (on no node)", i.Address)
}

// RouteSteps are the columns of the explanation of a route.
func RouteSteps() []terminal.Column[api.RouteStep] {
	return terminal.Columns("step, result, detail", map[string]func(api.RouteStep) string{
		"step": func(s api.RouteStep) string { return s.Name },
		"result": func(s api.RouteStep) string {
			if s.Passes {
				return "ok"
			}
			return "fails"
		},
	})
}
