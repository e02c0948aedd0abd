package ingress

import (
	"cmp"
	"crypto/tls"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/internal/fair"
	"github.com/ciaocloud/ciao/internal/httplimit"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// webRequests bounds the open requests of the web UI, which counts as a tenant without an id.
const webRequests = 4096

// table is a state, indexed for requests. Its maps never change. The next table inherits the
// backends, certificates, request logs and round-robin indexes that it still needs.
type table struct {
	version    uint64
	hosts      map[string]*host
	challenges map[string]cluster.HTTPChallenge
	trusted    []netip.Prefix
	balancers  []netip.Prefix
	internal   prefixSet

	backends     map[backendKey]*backend
	instances    map[string]bool // ids of the backends
	certificates map[string]*certificate
	logs         map[string]*requestLog // by service id
	outcomes     map[string]*outcomes   // by host and path
	turns        map[string]*int        // service.next, by service id
	tenants      map[string]*tenant
	logins       map[loginsKey]*logins
	authorizers  map[authorizerKey]*route
}

// tenant is what a tenant's routes share. It outlives tables.
type tenant struct {
	id      string
	checks  *fair.Slots // of passwords; clients take turns
	buckets buckets
}

type host struct {
	routes      []*route // longest path first
	plain       bool
	guarded     bool         // a route refuses some requests
	certificate *certificate // nil if it has none
}

type route struct {
	routing.Route
	rules       routing.Rules // zero if it has none
	logins      *logins       // nil without a password
	tenant      *tenant
	maxRequests cluster.Limit
	segments    []string // of Path, as looseSegments returns them
	service     *service
	log         *requestLog        // nil for the web UI
	outcomes    *outcomes          // nil for the web UI, and without a backend
	clients     *httplimit.Counter // bounds each client's requests; nil except for the web UI
}

// certificate is parsed at its first use, so a new state costs no time and an idle host no memory.
type certificate struct {
	source routing.Certificate
	parsed func() *tls.Certificate // nil if it is not valid
}

func (p *Proxy) compile(state routing.State, old *table) *table {
	t := &table{
		version:      state.Version,
		hosts:        make(map[string]*host, len(old.hosts)),
		challenges:   state.Settings.Challenges,
		trusted:      state.Settings.TrustedProxies,
		balancers:    state.Settings.ProxyProtocol,
		tenants:      make(map[string]*tenant, len(old.tenants)),
		logins:       map[loginsKey]*logins{},
		authorizers:  map[authorizerKey]*route{},
		internal:     newPrefixSet(state.Settings.Internal),
		backends:     make(map[backendKey]*backend, len(old.backends)),
		instances:    make(map[string]bool, len(old.instances)),
		certificates: make(map[string]*certificate, len(state.Certificates)),
		logs:         make(map[string]*requestLog, len(old.logs)),
		outcomes:     make(map[string]*outcomes, len(old.outcomes)),
		turns:        make(map[string]*int, len(old.turns)),
	}
	for id, source := range state.Certificates {
		c := old.certificates[id]
		if c == nil || c.source != source {
			c = p.newCertificate(id, source)
		}
		t.certificates[id] = c
	}
	for subnet, site := range state.Sites {
		p.addSite(t, old, subnet, site)
	}
	for _, h := range t.hosts {
		sorting.Sort(h.routes, func(a, b *route) int { return cmp.Compare(len(b.Path), len(a.Path)) })
	}
	if name := state.Settings.WebHost; name != "" {
		web := &route{Route: routing.Route{Host: name, Port: cluster.IngressHTTPPort}, tenant: &tenant{}, maxRequests: webRequests, service: &service{next: new(0)}}
		if p.web != nil {
			web.service.backends, web.clients = []*backend{p.web}, &p.webClients
		}
		t.hosts[name] = &host{routes: []*route{web}, certificate: t.certificates[state.Settings.WebCertificate]}
	}
	return t
}

func (p *Proxy) addSite(t, old *table, subnet string, site routing.Site) {
	owner := cmp.Or(t.tenants[site.Tenant], old.tenants[site.Tenant])
	if owner == nil {
		owner = &tenant{id: site.Tenant, checks: fair.NewSlots(1, 1)}
	}
	t.tenants[site.Tenant] = owner
	services := map[string]*service{}
	compile := func(r routing.Route) *route {
		if services[r.Service] == nil {
			services[r.Service] = p.addService(t, old, subnet, site, r.Service)
		}
		return &route{Route: r, tenant: owner, maxRequests: site.MaxRequests, service: services[r.Service]}
	}
	for _, r := range site.Authorizers {
		t.authorizers[authorizerKey{owner, r.Service, r.Host}] = compile(r)
	}
	for _, source := range site.Routes {
		r := compile(source)
		t.logs[r.Service] = cmp.Or(t.logs[r.Service], old.logs[r.Service], &requestLog{})
		r.log = t.logs[r.Service]
		t.countOutcomes(old, r)
		r.segments, _ = looseSegments(r.Path)
		if r.Rules != nil {
			r.rules, r.Allow = *r.Rules, r.Rules.Allow
		}
		if secret := r.rules.Password; secret != "" {
			r.logins = t.loginsOf(old, loginsKey{subnet, secret}, site.Passwords[secret])
		}
		if auth := r.rules.Auth; auth != nil {
			r.service.reserved = append(r.service.reserved, auth.CopyHeaders...)
		}
		h := t.hosts[r.Host]
		if h == nil {
			h = &host{plain: r.Plain, certificate: t.certificates[r.Certificate]}
			t.hosts[r.Host] = h
		}
		h.routes, h.guarded = append(h.routes, r), h.guarded || r.guarded()
	}
}

// countOutcomes continues the count of a route's failures, unless it has a new instance, which may
// be the remedy.
func (t *table) countOutcomes(old *table, r *route) {
	if len(r.service.backends) == 0 {
		return
	}
	name := r.Host + r.Path
	if r.outcomes = old.outcomes[name]; r.outcomes == nil || slices.ContainsFunc(r.service.backends, func(b *backend) bool { return !old.instances[b.Instance] }) {
		r.outcomes = &outcomes{}
	}
	t.outcomes[name] = r.outcomes
}

func (p *Proxy) addService(t, old *table, subnet string, site routing.Site, id string) *service {
	t.turns[id] = cmp.Or(t.turns[id], old.turns[id], new(0))
	s := &service{next: t.turns[id]}
	for _, b := range site.Backends[id] {
		key := backendKey{subnet: subnet, link: site.Address.Addr(), Backend: b}
		if t.backends[key] = cmp.Or(t.backends[key], old.backends[key]); t.backends[key] == nil {
			t.backends[key] = p.newBackend(key)
		}
		t.instances[b.Instance] = true
		s.backends = append(s.backends, t.backends[key])
	}
	return s
}

func (p *Proxy) newCertificate(id string, source routing.Certificate) *certificate {
	return &certificate{source: source, parsed: sync.OnceValue(func() *tls.Certificate {
		pair, err := tls.X509KeyPair([]byte(source.Chain), []byte(source.Key))
		if err != nil {
			p.config.Logger.Warn("a certificate cannot be used; its hosts are not served over HTTPS", "certificate", id, "error", err)
			return nil
		}
		return &pair
	})}
}

// keyPair returns nil unless the host is served over TLS.
func (h *host) keyPair() *tls.Certificate {
	if h == nil || h.plain || h.certificate == nil {
		return nil
	}
	return h.certificate.parsed()
}

// canonical returns the canonical form of a host name, or "" if it is none.
func (t *table) canonical(name string) string {
	if t.hosts[name] != nil {
		return name
	}
	name, _ = cluster.CanonicalHost(name)
	return name
}

// splitAuthority returns the canonical host of a Host header, and its port with the colon.
func (t *table) splitAuthority(authority string) (name, port string) {
	name, port, _ = strings.Cut(authority, ":")
	if len(port) > 5 || strings.Trim(port, "0123456789") != "" {
		return "", ""
	}
	if port != "" {
		port = authority[len(name):]
	}
	return t.canonical(name), port
}
