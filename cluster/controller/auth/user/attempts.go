package user

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// Origin is where a log-in comes from. Each field is an IPv4 address, or an IPv6 /64.
type Origin struct {
	Peer   netip.Prefix // of the connection
	Client netip.Prefix // as the peer claims, which anybody can forge; zero without a claim
}

func (o Origin) digest() string { return digestOf(o.Peer.String() + " " + o.Client.String())[:16] }

// maxOrigins is how many origins of successful log-ins are kept for each user.
const maxOrigins = 8

// remember adds an origin to those that the user has logged in from.
func remember(user state.User, from Origin) state.User {
	digest := from.digest()
	others := slices.DeleteFunc(slices.Clone(user.Origins), func(d string) bool { return d == digest })
	user.Origins = append(others[max(0, len(others)-maxOrigins+1):], digest)
	return user
}

// Wrong passwords that one controller accepts in attemptPeriod. Each bound for a name is a multiple
// of the one before, so a single address or peer cannot exhaust the next.
const (
	attemptPeriod = time.Minute
	// MaxAttempts is for one name from one origin.
	MaxAttempts       = 5
	maxAttemptsByPeer = 20 // for one name, whatever addresses the peer claims
	maxAttemptsByName = 60
	maxAttemptsOnAll  = 60 // from one origin, for all names
)

// attempts counts wrong passwords. A counter stays only if a hash was computed for it, so the speed
// of hashing bounds their number.
type attempts struct {
	mu       sync.Mutex
	counters map[attemptKey]*counter
	swept    time.Time
}

type attemptKey struct {
	scope string
	name  string
	from  Origin
}

type counter struct {
	since time.Time
	n     int
}

// take counts an attempt before it is made, so that concurrent ones cannot exceed a bound. refund
// undoes that. An origin that the user has logged in from is exempt from the bounds that it shares
// with others, so strangers cannot lock the user out there.
func (a *attempts) take(name string, from Origin, familiar bool) (refund func(), ok bool) {
	bounds := map[attemptKey]int{{"origin", name, from}: MaxAttempts}
	if !familiar {
		bounds[attemptKey{"peer", name, Origin{Peer: from.Peer}}] = maxAttemptsByPeer
		bounds[attemptKey{"name", name, Origin{}}] = maxAttemptsByName
		bounds[attemptKey{"all", "", from}] = maxAttemptsOnAll
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	over := func(_ attemptKey, c *counter) bool { return c == nil || now.Sub(c.since) >= attemptPeriod }
	if a.counters == nil {
		a.counters = map[attemptKey]*counter{}
	}
	if now.Sub(a.swept) >= attemptPeriod {
		a.swept = now
		maps.DeleteFunc(a.counters, over)
	}
	for key, bound := range bounds {
		if c := a.counters[key]; !over(key, c) && c.n >= bound {
			return nil, false
		}
	}
	taken := map[attemptKey]*counter{}
	for key := range bounds {
		if over(key, a.counters[key]) {
			a.counters[key] = &counter{since: now}
		}
		taken[key] = a.counters[key]
		taken[key].n++
	}
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		for key, c := range taken {
			if c.n--; c.n == 0 && a.counters[key] == c {
				delete(a.counters, key)
			}
		}
	}, true
}
