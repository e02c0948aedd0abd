package peer

import (
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/ciaocloud/ciao/internal/httplimit"
)

// limits bound what others can make a server do. They count by source address, not by id, because
// a member can create any number of ids.
type limits struct {
	connections httplimit.Counter
	largeBodies httplimit.Counter // above smallMessage
	streams     httplimit.Counter
	handshakes  rates
	requests    rates
}

// The bursts let one member list all of its containers, or run the largest request, on one host.
func newLimits() *limits {
	return &limits{
		connections: httplimit.Counter{Total: 2048, Each: 128},
		largeBodies: httplimit.Counter{Total: 8, Each: 4},
		streams:     httplimit.Counter{Total: 256, Each: 32},
		handshakes:  rates{perSecond: 20, burst: 256},
		requests:    rates{perSecond: 100, burst: 4096},
	}
}

// bytesPerRequest is how much of a body counts as one more request.
const bytesPerRequest = 4 << 10

// maxSources bounds the table of rates.
const maxSources = 4096

// rates is a token bucket for each source network.
type rates struct {
	perSecond rate.Limit
	burst     int

	mu      sync.Mutex
	buckets map[netip.Prefix]*rate.Limiter
}

func (r *rates) allow(source netip.Addr, n int) bool {
	key := httplimit.Network(source)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.buckets[key] == nil {
		if r.buckets == nil || len(r.buckets) >= maxSources {
			r.buckets = map[netip.Prefix]*rate.Limiter{} // whoever has that many addresses gains nothing
		}
		r.buckets[key] = rate.NewLimiter(r.perSecond, r.burst)
	}
	return r.buckets[key].AllowN(time.Now(), n)
}

// ratedListener closes excess connections before they cost a handshake.
type ratedListener struct {
	net.Listener
	rates *rates
}

func (l ratedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || l.rates.allow(httplimit.Address(conn.RemoteAddr().String()), 1) {
			return conn, err
		}
		_ = conn.Close() // the client notices
	}
}
