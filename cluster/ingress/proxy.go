// Package ingress is the reverse proxy that serves the tenants' routes on ports 80 and 443. It is
// given listeners, a dialer and a [routing.State], and knows nothing about the kernel's network or
// the control plane. It guarantees:
//
//   - Each request is routed by its own Host and path, and reaches only an instance of that route.
//     Each instance has its own connection pool, so subnets may have equal addresses.
//   - No spelling of a path gets past a route's allow list, rate limit, password or forward
//     authentication. Instances get the path and query as the client wrote them, less a stripped
//     prefix.
//   - A new state closes no connection that is in use.
//   - A request is sent again only if none of it has left the proxy, if the instance had closed the
//     connection before it arrived, if an HTTP/2 server has refused it unprocessed, or if it is
//     idempotent, has no body and got no response.
//   - Connections, open requests and buffers are bounded (see limits), and a tenant never holds
//     more requests than it leaves free for the others.
package ingress

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/internal/httplimit"
)

// Config connects a proxy to its surroundings.
type Config struct {
	// Dial connects to a backend through the link of a subnet (by id).
	Dial func(ctx context.Context, subnet string, to netip.AddrPort) (net.Conn, error)
	// Probe reports whether a backend answered one ARP request before ctx ended; nil disables
	// probing.
	Probe func(ctx context.Context, subnet string, address netip.Addr) bool
	// DialWeb connects to the node's web daemon, which serves Settings.WebHost over plain HTTP/1.1.
	// It may be nil.
	DialWeb func(ctx context.Context) (net.Conn, error)
	// TimeScale multiplies the times that the proxy waits for backends; zero is 1.
	TimeScale float64
	Logger    *slog.Logger // may be nil
}

// limits are the bounds of a proxy. Only tests change them.
type limits struct {
	connections       int // from all clients; more than requests, so that some are always evictable
	clientConnections int // from one IPv4 address or IPv6 /64
	requests          int // slots for the open ones of all tenants, including WebSockets

	header     time.Duration // for a TLS handshake, and for a request's header
	clientIdle time.Duration // longer than the 60 s of common load balancers
	// for a client that neither sends its body nor reads the response
	patience time.Duration
	stall    time.Duration // for one that does not read, while slots are scarce; see admit
	lag      time.Duration // how far an upload may then fall behind the minimum rate
	linger   time.Duration // for the rest of a body that nobody needs, and before a shutdown closes idle connections

	wait        time.Duration // for a backend that takes the request
	approval    time.Duration // for an authorizer's response
	dial        time.Duration
	pause       time.Duration // before a request tries the same backend again
	avoid       time.Duration // how long other backends are preferred after a failed dial
	probe       time.Duration // between ARP probes
	backendIdle time.Duration // shorter than the keep-alive timeout of any common server
}

func defaultLimits(scale float64) limits {
	scaled := func(d time.Duration) time.Duration { return time.Duration(float64(d) * scale) }
	return limits{
		connections:       24576,
		clientConnections: 256,
		requests:          16384,
		header:            time.Minute,
		patience:          time.Hour,
		approval:          30 * time.Second,
		clientIdle:        2 * time.Minute,
		stall:             time.Minute,
		lag:               time.Minute,
		linger:            2 * time.Second,
		wait:              scaled(10 * time.Second),
		dial:              scaled(3 * time.Second),
		pause:             scaled(250 * time.Millisecond),
		avoid:             scaled(time.Second),
		probe:             scaled(500 * time.Millisecond),
		backendIdle:       time.Second,
	}
}

// Counters are totals for metrics. They name no tenant.
type Counters struct {
	// finished requests by the class of their status: index 0 is 1xx, and index 4 is 5xx
	Responses     [5]uint64 `json:"responses"`
	ResponseBytes uint64    `json:"response_bytes"`
	Retries       uint64    `json:"retries"`
	// requests and connections that exceeded a bound
	RefusedRequests    uint64 `json:"refused_requests"`
	RefusedConnections uint64 `json:"refused_connections"`

	// These are gauges.
	OpenRequests    int `json:"open_requests"`
	OpenConnections int `json:"open_connections"`
	Hosts           int `json:"hosts"`
	Backends        int `json:"backends"`
	DeadBackends    int `json:"dead_backends"`
}

// Proxy serves the routes of the latest state. Its methods are safe for concurrent use.
type Proxy struct {
	config  Config
	started time.Time
	limits  limits
	server  *http.Server
	clients *clients
	web     *backend
	changed chan struct{}
	closing atomic.Bool
	running context.Context // of the probes; Shutdown ends it
	stop    context.CancelFunc

	// With HTTP/2, one client could otherwise take all slots of the web UI.
	webClients httplimit.Counter

	applying sync.Mutex
	table    atomic.Pointer[table] // replaced under mu

	// Backends are chosen and counted under mu, from the current table. That makes Status exact.
	mu       sync.Mutex
	retired  map[*backend]bool // removed from the table, and with open requests
	open     map[string]load   // by tenant
	total    load
	counters Counters
	wake     chan struct{} // closed and replaced when a backend may have become available
}

// New returns a proxy without routes.
func New(config Config) *Proxy {
	return newProxy(config, defaultLimits(cmp.Or(config.TimeScale, 1)))
}

func newProxy(config Config, limits limits) *Proxy {
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	p := &Proxy{
		config:  config,
		started: time.Now(),
		limits:  limits,
		clients: newClients(limits),
		changed: make(chan struct{}, 1),
		retired: map[*backend]bool{},
		open:    map[string]load{},
		wake:    make(chan struct{}),
	}
	p.running, p.stop = context.WithCancel(context.Background())
	if config.DialWeb != nil {
		p.web = p.newWebBackend()
		p.webClients.Total, p.webClients.Each = limits.requests, limits.clientConnections
	}
	p.table.Store(&table{})
	p.server = p.newServer()
	return p
}

// Apply replaces the state in one step. Open requests and WebSockets continue, even if their route
// or instance is gone.
func (p *Proxy) Apply(state routing.State) {
	p.applying.Lock()
	defer p.applying.Unlock()
	old := p.table.Load()
	next := p.compile(state, old)

	var removed []*backend
	p.mu.Lock()
	for key, b := range old.backends {
		if next.backends[key] == nil {
			removed = append(removed, b)
			b.removed.Store(true)
			if b.open > 0 {
				p.retired[b] = true
			}
		}
	}
	p.table.Store(next)
	p.wakeLocked()
	p.mu.Unlock()

	for _, b := range removed {
		b.closeIdle()
	}
	p.notify()
}

// Status returns the version of the state that routes new requests, and the sorted ids of the
// instances that are no longer backends but still have open requests other than WebSockets.
func (p *Proxy) Status() (version uint64, busy []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.table.Load()
	for b := range p.retired {
		if !t.instances[b.Instance] {
			busy = append(busy, b.Instance)
		}
	}
	slices.Sort(busy)
	return t.version, slices.Compact(busy)
}

// Changed returns a channel that is signalled when the result of Status may have changed.
func (p *Proxy) Changed() <-chan struct{} { return p.changed }

func (p *Proxy) notify() {
	select {
	case p.changed <- struct{}{}:
	default:
	}
}

func (p *Proxy) wakeLocked() {
	close(p.wake)
	p.wake = make(chan struct{})
}

// Counters returns the totals since New.
func (p *Proxy) Counters() Counters {
	p.mu.Lock()
	c, t := p.counters, p.table.Load()
	c.OpenRequests = p.total.requests
	p.mu.Unlock()
	c.OpenConnections, c.RefusedConnections = p.clients.count()
	c.Hosts, c.Backends = len(t.hosts), len(t.backends)
	for _, b := range t.backends {
		if b.dead() {
			c.DeadBackends++
		}
	}
	return c
}

// load is what open requests hold.
type load struct {
	requests, slots, compressors int
}

func (l load) plus(o load, sign int) load {
	return load{l.requests + sign*o.requests, l.slots + sign*o.slots, l.compressors + sign*o.compressors}
}

// holdLocked adds to what a request holds until account.
func (p *Proxy) holdLocked(x *exchange, more load) {
	tenant := x.route.tenant.id
	x.held, p.open[tenant], p.total = x.held.plus(more, 1), p.open[tenant].plus(more, 1), p.total.plus(more, 1)
}

// admit acquires the slots of a request. Regardless of its quota, it fails once the tenant holds as
// many slots as remain free, so several tenants under attack still leave some to the others. Slots
// are scarce once the tenant has used up half of either bound.
func (p *Proxy) admit(x *exchange) (admitted, scarce bool) {
	wanted, quota := load{requests: 1, slots: 1}, x.route.maxRequests
	if r := x.request; r.ProtoMajor == 2 && (r.ContentLength < 0 || r.ContentLength > slotBytes) {
		wanted.slots = streamWindow / slotBytes
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	held, free := p.open[x.route.tenant.id], p.limits.requests-p.total.slots
	if !quota.Allows(int64(held.requests)+1) || held.slots >= free {
		p.counters.RefusedRequests++
		return false, true
	}
	p.holdLocked(x, wanted)
	return true, !quota.Allows(2*int64(held.requests)+1) || 2*held.slots >= free
}

// account counts a finished request, and frees its slot.
func (p *Proxy) account(x *exchange) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.counters.Responses[min(max(x.status/100, 1), 5)-1]++
	p.counters.ResponseBytes += uint64(x.bytes.Load())
	p.counters.Retries += uint64(max(x.attempts-1, 0))
	if x.held != (load{}) {
		tenant := x.route.tenant.id
		if p.open[tenant], p.total = p.open[tenant].plus(x.held, -1), p.total.plus(x.held, -1); p.open[tenant] == (load{}) {
			delete(p.open, tenant)
		}
	}
}
