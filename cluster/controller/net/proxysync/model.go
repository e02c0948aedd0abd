package proxysync

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/cluster/network"
)

// model is the data from which all nodes' states are built. Its parts change at different rates, so
// each is recomputed only when it is outdated. States share their maps and slices, which also makes
// unchanged ones cheap to compare.
type model struct {
	settings cluster.Ingress
	serving  []string // the nodes of settings that can run a proxy
	routes   routes
	backends map[string]map[string][]routing.Backend // by subnet and service
	internal []netip.Prefix
}

// routes is the part of the model that is derived from services, domains and certificates.
type routes struct {
	sites          map[string]routing.Site // by subnet; without addresses and backends
	services       map[string]string       // those that need backends → their subnets
	linked         map[string]bool         // those subnets, and those with ports; they need links
	certificates   map[string]routing.Certificate
	webCertificate string
	challenges     map[string]cluster.HTTPChallenge
	secrets        map[secretName]bool // those that routes name, even if they do not exist
	asking         map[string]bool     // tenants with a forward_auth
}

type secretName struct{ tenant, name string }

// stateOf returns a node's state, without a version. A site in which the node has no link keeps its
// routes but has no backends, so redirects work, and no request goes to a route with a shorter
// path.
func (m model) stateOf(view store.Reader, node string) routing.State {
	if !slices.Contains(m.serving, node) {
		return routing.State{}
	}
	s := routing.State{Sites: map[string]routing.Site{}, Certificates: m.routes.certificates}
	s.Settings = routing.Settings{
		Enabled:        true,
		TrustedProxies: m.settings.TrustedProxies,
		ProxyProtocol:  m.settings.ProxyProtocol,
		Internal:       m.internal,
		Address:        m.settings.Address,
		Holds:          m.settings.Address.IsValid() && m.settings.Holder == node,
		WebHost:        m.settings.RoutedWebHost(),
		WebCertificate: m.routes.webCertificate,
		Challenges:     m.routes.challenges,
	}
	for id, site := range m.routes.sites {
		subnet := state.Subnets.Peek(view, id)
		if address, linked := linkOf(subnet, node); linked && m.routes.linked[id] {
			site.Address, site.Backends = netip.PrefixFrom(address, subnet.Prefix.Bits()), m.backends[id]
		}
		s.Sites[id] = site
	}
	return s
}

// setBackends replaces a service's backends. It copies on write, because earlier states share the
// maps.
func (m model) setBackends(subnet, service string, backends []routing.Backend) {
	if slices.Equal(m.backends[subnet][service], backends) {
		return
	}
	services := map[string][]routing.Backend{}
	maps.Copy(services, m.backends[subnet])
	if services[service] = backends; len(backends) == 0 {
		delete(services, service)
	}
	if m.backends[subnet] = services; len(services) == 0 {
		delete(m.backends, subnet)
	}
}

// updateModel computes the outdated parts of the model, except for backends.
func (l *leader) updateModel(view store.Reader, now time.Time) {
	m, settings := &l.model, route.Settings(view)
	if l.keyring.reopenEarly(now) {
		l.outdated.routes = true
	}
	if l.outdated.routes || settings.Enabled() != m.settings.Enabled() || settings.WebHost != m.settings.WebHost || settings.WebElsewhere != m.settings.WebElsewhere {
		before := m.routes.services
		m.routes = routesOf(view, &l.keyring, now)
		for id, subnet := range before {
			if _, stays := m.routes.services[id]; !stays {
				m.setBackends(subnet, id, nil)
				l.outdated.services[id] = true
			}
		}
		for id := range m.routes.services {
			if _, known := before[id]; !known {
				l.outdated.services[id] = true
			}
		}
	}
	if l.outdated.internal || settings.Address != m.settings.Address {
		m.internal = internalOf(view)
	}
	m.settings, m.serving = settings, slices.DeleteFunc(slices.Clone(settings.Nodes), func(node string) bool { return l.peers[node] == nil })
	l.outdated.routes, l.outdated.internal = false, false
}

// routesOf returns the admitted routes with their certificates; none if the ingress is disabled.
func routesOf(view store.Reader, keys *keyring, now time.Time) routes {
	defer keys.dropUnused()
	settings := route.Settings(view)
	if !settings.Enabled() {
		return routes{}
	}
	all := routes{
		sites:        map[string]routing.Site{},
		services:     map[string]string{},
		linked:       map[string]bool{},
		certificates: map[string]routing.Certificate{},
		challenges:   map[string]cluster.HTTPChallenge{},
		secrets:      map[secretName]bool{},
		asking:       map[string]bool{},
	}
	for _, r := range route.Resolve(view, state.AnyHost) {
		if r.Admitted() {
			all.add(view, r, all.certificateOf(view, r, keys, now), keys)
		}
	}
	for s := range state.Services.All(view) {
		for _, p := range state.IngressPortsOf(&s) {
			all.linked[s.Subnet] = true
			all.edit(view, &s, func(site *routing.Site) {
				site.Ports = append(site.Ports, network.MachinePort{Number: p.Published, UDP: p.UDP})
			})
		}
	}
	for c := range state.HostCertificates.All(view) {
		if c.Challenge.Token != "" {
			all.challenges[c.Name] = c.Challenge
		}
		if c.Name == settings.RoutedWebHost() && c.Tenant == "" && c.Chain != "" {
			all.webCertificate = all.use(keys.ordered(c))
		}
	}
	return all
}

func (all routes) add(view store.Reader, r route.Resolved, certificate string, keys *keyring) {
	s := r.Service
	one := routing.Route{
		Host:        r.Host,
		Path:        r.Path,
		Service:     s.ID,
		Port:        uint16(r.Port),
		H2C:         r.Protocol == cluster.RouteH2C,
		Redirect:    r.Redirect,
		Certificate: certificate,
		Plain:       r.Certificate == cluster.NoCertificate,
		Compress:    r.Compress,
		Affinity:    r.Affinity != "",
	}
	for _, text := range r.Allow {
		prefix, _ := cluster.ParseClientPrefix(text) // a zero prefix matches nobody
		one.Allow = append(one.Allow, prefix)
	}
	if r.Refusal == cluster.CauseNoPort {
		one.Service = r.ID() // no service has this id, so the route has no backends
	} else if r.Redirect == "" {
		one.DefaultPort, one.Revisions = r.Declared().Port == 0, revisionsOf(s, r.Declared())
		all.services[s.ID], all.linked[s.Subnet] = s.Subnet, true
	}
	if route.HasRules(r.Route) {
		one = one.WithRules(all.rulesOf(view, r, keys))
	}
	all.edit(view, s, func(site *routing.Site) { site.Routes = append(site.Routes, one) })
}

// edit changes the site of a service's subnet.
func (all routes) edit(view store.Reader, s *cluster.Service, change func(*routing.Site)) {
	site, known := all.sites[s.Subnet]
	if !known {
		tenant, _ := state.Tenants.Get(view, s.Tenant)
		site = routing.Site{Tenant: s.Tenant, MaxRequests: tenant.Quota.Requests}
	}
	change(&site)
	all.sites[s.Subnet] = site
}

// revisionsOf returns the targets of a route that a proxy would not find by itself.
func revisionsOf(s *cluster.Service, r cluster.Route) (targets map[uint64]routing.Target) {
	current := s.Current.TargetOf(r)
	for _, revision := range s.Kept()[1:] {
		target := revision.TargetOf(r)
		if target.Port == 0 || target == current && target == r.TargetIn(revision.Spec) {
			continue
		}
		if targets == nil {
			targets = map[uint64]routing.Target{}
		}
		targets[revision.Number] = routing.Target{Port: uint16(target.Port), H2C: target.Protocol == cluster.RouteH2C}
	}
	return targets
}

// certificateOf adds a route's certificate, or else a stand-in, and returns its id; empty if it has
// none.
func (all routes) certificateOf(view store.Reader, wanted route.Resolved, keys *keyring, now time.Time) (id string) {
	if wanted.Certificate == cluster.NoCertificate {
		return ""
	}
	for _, r := range append([]route.Resolved{wanted}, wanted.StandIns()...) {
		if r.Certificate != "" {
			all.secrets[secretName{r.Service.Tenant, r.Certificate}] = true
			id = all.use(keys.own(view, r, now))
		} else if c, found := r.Served(view, now); found {
			id = all.use(keys.ordered(c))
		}
		if id != "" {
			break
		}
	}
	return id
}

func (all routes) use(c opened) string {
	if c.id != "" {
		all.certificates[c.id] = c.Certificate
	}
	return c.id
}

func defaultPort(spec cluster.WorkloadSpec) uint16 { return uint16(cluster.Route{}.PortOf(spec)) }

// internalOf covers every address from which an instance's request can arrive: a CNCI's own or
// shared one, an external IP, or that of a machine which translates or forwards the request.
func internalOf(view store.Reader) []netip.Prefix {
	addresses := []netip.Addr{route.Settings(view).Address, netip.IPv6Loopback()}
	for node := range state.Nodes.All(view) {
		addresses = append(append(addresses, node.Addresses...), node.Underlay...)
	}
	for subnet := range state.Subnets.All(view) {
		for cnci := range state.CNCIsOf(view, subnet.ID) {
			addresses = append(addresses, cnci.Underlay)
		}
	}
	all := []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), network.WayOutRange}
	for pool := range state.Pools.All(view) {
		all = append(all, pool.Prefixes...)
	}
	for _, a := range addresses {
		if a = a.Unmap(); a.IsValid() && !network.WayOutRange.Contains(a) {
			all = append(all, netip.PrefixFrom(a, a.BitLen()))
		}
	}
	slices.SortFunc(all, netip.Prefix.Compare)
	return slices.Compact(all)
}
