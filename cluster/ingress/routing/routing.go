// Package routing is the state of an ingress proxy, and the protocol that keeps it current. The
// leader speaks it to each ingress node's launcher, and the launcher to its proxy: one side sends
// [Update] values, and the other [Status] values, as lines of JSON. A state has private keys, so
// never log one.
package routing

import (
	"maps"
	"net/netip"
	"reflect"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// State is all that one proxy serves. Its maps and their values are never modified, so states
// may share them.
type State struct {
	// Version grows with each state of a connection. Statuses name it.
	Version      uint64                 `json:"version"`
	Settings     Settings               `json:"settings"`
	Sites        map[string]Site        `json:"sites,omitempty"`        // by subnet id
	Certificates map[string]Certificate `json:"certificates,omitempty"` // by an id that the leader chooses
}

// Settings are the part of a state that belongs to no tenant.
type Settings struct {
	// Enabled is false for a node that must remove its proxy and its saved state.
	Enabled        bool           `json:"enabled,omitempty"`
	TrustedProxies []netip.Prefix `json:"trusted_proxies,omitempty"`
	// the peers whose connections begin with a PROXY header
	ProxyProtocol []netip.Prefix `json:"proxy_protocol,omitempty"`
	// Internal covers the addresses from which the requests of any tenant's instances arrive: those
	// of nodes and CNCIs. They match no Route.Allow, TrustedProxies or ProxyProtocol.
	Internal []netip.Prefix `json:"internal,omitempty"`
	// Address is the cluster's floating address, and Holds says that this node must have it.
	Address netip.Addr `json:"address,omitzero"`
	Holds   bool       `json:"holds,omitempty"`
	// WebHost is served by the node's web daemon, with the certificate that has the id
	// WebCertificate.
	WebHost        string `json:"web_host,omitempty"`
	WebCertificate string `json:"web_certificate,omitempty"`
	// HTTP-01 challenges, by host
	Challenges map[string]cluster.HTTPChallenge `json:"challenges,omitempty"`
}

// Site holds the routes and backends of one subnet.
type Site struct {
	Tenant  string       `json:"tenant"`
	Address netip.Prefix `json:"address"` // of this node's link, with the subnet's length
	// MaxRequests bounds the open requests of the tenant, in all its sites together.
	MaxRequests cluster.Limit `json:"max_requests"`
	Routes      []Route       `json:"routes"`
	// the instances that may get requests, by service id
	Backends map[string][]Backend `json:"backends,omitempty"`
	// Authorizers lead to the subnet's services that routes of the tenant ask for approval. Their
	// Host is the one to send, and no client's request matches them.
	Authorizers []Route `json:"authorizers,omitempty"`
	// the hashes of passwords, by the name of their secret and by user
	Passwords map[string]map[string]string `json:"passwords,omitempty"`
	// Ports are published on the node. The kernel forwards them, not the proxy.
	Ports []cluster.MachinePort `json:"ports,omitempty"`
}

// Route is a cluster.Route with its defaults. No two routes of a state have the same host and path,
// and those of one host have the same tenant, Certificate and Plain.
type Route struct {
	Host     string         `json:"host"`           // canonical
	Path     string         `json:"path,omitempty"` // clean, without a final slash; empty is all
	Service  string         `json:"service"`        // id
	Port     uint16         `json:"port,omitempty"`
	H2C      bool           `json:"h2c,omitempty"`
	Allow    []netip.Prefix `json:"allow,omitempty"`
	Redirect string         `json:"redirect,omitempty"`
	// Certificate is an id in State.Certificates; empty if the route is Plain or has none yet.
	Certificate string `json:"certificate,omitempty"`
	Plain       bool   `json:"plain,omitempty"` // served on port 80 only
	// DefaultPort says that Port comes from the service's current workload. See TargetOf.
	DefaultPort bool `json:"default_port,omitempty"`
	// the targets of other revisions than the current one, by Backend.Revision
	Revisions map[uint64]Target `json:"revisions,omitempty"`

	Compress bool `json:"compress,omitempty"`
	Affinity bool `json:"affinity,omitempty"`
	// Rules are set by WithRules. Their Allow takes the place of the route's.
	Rules *Rules `json:"rules,omitempty"`
}

// Rules are the options without which a route must not be served.
type Rules struct {
	Allow []netip.Prefix `json:"allow,omitempty"`
	// Closed says why a protection cannot be applied. Every request is then refused.
	Closed      string             `json:"closed,omitempty"`
	Password    string             `json:"password,omitempty"` // key of Site.Passwords
	Auth        *Auth              `json:"auth,omitempty"`
	RateLimit   *cluster.RateLimit `json:"rate_limit,omitempty"` // with its defaults
	Headers     map[string]string  `json:"headers,omitempty"`
	StripPrefix bool               `json:"strip_prefix,omitempty"`
}

// Auth is a route's forward authentication.
type Auth struct {
	// Service and Host identify an authorizer in one of the tenant's sites.
	Service     string   `json:"service"`
	Host        string   `json:"host"`
	URI         string   `json:"uri"`
	CopyHeaders []string `json:"copy_headers,omitempty"`
}

// WithRules moves the route's allow list into the rules, and leaves one that matches nobody. A
// launcher or proxy that does not know rules therefore refuses every client.
func (r Route) WithRules(rules Rules) Route {
	rules.Allow = r.Allow
	r.Rules, r.Allow = &rules, []netip.Prefix{{}}
	return r
}

// Target is where and how a backend takes the requests of a route.
type Target struct {
	Port uint16 `json:"port"`
	H2C  bool   `json:"h2c,omitempty"`
}

// TargetOf returns the target of the backend's own revision.
func (r *Route) TargetOf(b Backend) Target {
	if target, differs := r.Revisions[b.Revision]; differs {
		return target
	}
	if r.DefaultPort && b.Port != 0 { // from a leader that sends no revisions
		return Target{b.Port, r.H2C}
	}
	return Target{r.Port, r.H2C}
}

// Backend is an instance of a service.
type Backend struct {
	Instance string     `json:"instance"` // id
	Name     string     `json:"name"`
	Address  netip.Addr `json:"address"`        // IPv4
	Port     uint16     `json:"port,omitempty"` // the default port of its own workload, if any
	Revision uint64     `json:"revision,omitempty"`
}

// Certificate is a chain and its private key, both in PEM.
type Certificate struct {
	Chain string `json:"chain"`
	Key   string `json:"key"`
}

// Update turns one state into the next.
type Update struct {
	Version uint64 `json:"version"`
	// Whole says that it applies to the empty state, as a connection's first update does.
	Whole    bool      `json:"whole,omitempty"`
	Settings *Settings `json:"settings,omitempty"` // nil keeps them
	// A nil value removes its key.
	Sites        map[string]*Site        `json:"sites,omitempty"`
	Certificates map[string]*Certificate `json:"certificates,omitempty"`
}

// Empty reports whether the update changes at most the version.
func (u Update) Empty() bool {
	return !u.Whole && u.Settings == nil && len(u.Sites)+len(u.Certificates) == 0
}

// Since returns the update that leads to s from an earlier state, or from nothing if that is nil.
func (s State) Since(earlier *State) Update {
	u := Update{Version: s.Version, Whole: earlier == nil}
	if u.Whole {
		earlier = &State{}
	}
	if u.Whole || !reflect.DeepEqual(s.Settings, earlier.Settings) {
		u.Settings = &s.Settings
	}
	u.Sites, u.Certificates = changes(earlier.Sites, s.Sites), changes(earlier.Certificates, s.Certificates)
	return u
}

// With returns the state after an update.
func (s State) With(u Update) State {
	if u.Whole {
		s = State{}
	}
	if u.Settings != nil {
		s.Settings = *u.Settings
	}
	s.Version, s.Sites, s.Certificates = u.Version, changed(s.Sites, u.Sites), changed(s.Certificates, u.Certificates)
	return s
}

func changes[T any](before, after map[string]T) map[string]*T {
	all := map[string]*T{}
	for key := range before {
		if _, stays := after[key]; !stays {
			all[key] = nil
		}
	}
	for key, value := range after {
		if old, known := before[key]; !known || !reflect.DeepEqual(old, value) {
			all[key] = &value
		}
	}
	return all
}

func changed[T any](before map[string]T, changes map[string]*T) map[string]T {
	if len(changes) == 0 {
		return before
	}
	after := make(map[string]T, len(before))
	maps.Copy(after, before)
	for key, value := range changes {
		if value == nil {
			delete(after, key)
		} else {
			after[key] = *value
		}
	}
	return after
}

// Status is sent after each update, and whenever it changes.
type Status struct {
	// Version is the state that routes new requests; zero before the connection's first one.
	Version uint64 `json:"version"`
	// Busy are the ids of the instances that are no longer backends, and still have open requests.
	// WebSockets do not count.
	Busy []string `json:"busy,omitempty"`
	// The rest is as in cluster.IngressNode.
	Problem        string                             `json:"problem,omitempty"`
	Subnets        map[string]string                  `json:"subnets,omitempty"`
	HoldsAddress   bool                               `json:"holds_address,omitempty"`
	AddressProblem string                             `json:"address_problem,omitempty"`
	WebProblem     string                             `json:"web_problem,omitempty"`
	Failing        map[string]cluster.FailingRequests `json:"failing,omitempty"`
	Unpublished    map[string]string                  `json:"unpublished,omitempty"`
}

// The leader sends an empty update, and the launcher answers it, at least every Heartbeat. Either
// side ends a connection that has been silent for Silence. Both are multiplied by time_scale.
const (
	Heartbeat = 2 * time.Second
	Silence   = 10 * time.Second
)
