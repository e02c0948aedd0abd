package apiserver

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/access"
)

// What one tenant may have open at one controller. Operators are exempt.
const (
	MaxRequests = 1024 // of all kinds
	MaxWatches  = 256
	// MaxLargeRequests bounds requests whose body has more than LargeBody bytes or an unknown size.
	MaxLargeRequests = 64
	LargeBody        = 64 << 10
	// MaxReads bounds GET requests, whose responses are built in memory. Further ones wait for up
	// to maxWait.
	MaxReads = 8
	// MaxBulkRequests bounds operations that take a body of more than MaxBody, such as dry runs.
	// Further ones wait like reads.
	MaxBulkRequests = 2
	maxWait         = 30 * time.Second
)

// MaxBody is the most bytes of a request's JSON body.
const MaxBody = 1 << 20

// Bounds of requests without a credential, such as log-ins.
const (
	MaxAnonymousRequests = 256 // open from one address
	MaxForwardedRequests = 8   // of those, for one address in X-Forwarded-For
	MaxAnonymousBody     = 32 << 10
)

// slots is a semaphore for each key. It keeps nothing for a key that is not in use.
type slots struct {
	size int64

	mu   sync.Mutex
	used map[string]*slot
}

type slot struct {
	*semaphore.Weighted
	users int // holding or waiting
}

// try takes a slot without waiting. It returns the function that releases it, or nil.
func (s *slots) try(key string) (release func()) {
	return s.take(key, func(free *semaphore.Weighted) bool { return free.TryAcquire(1) })
}

// wait is like try, but waits in order of arrival for up to maxWait.
func (s *slots) wait(ctx context.Context, key string) (release func()) {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	return s.take(key, func(free *semaphore.Weighted) bool { return free.Acquire(ctx, 1) == nil })
}

func (s *slots) take(key string, acquire func(*semaphore.Weighted) bool) (release func()) {
	free := s.count(key, 1)
	if !acquire(free) {
		s.count(key, -1)
		return nil
	}
	return func() {
		free.Release(1)
		s.count(key, -1)
	}
}

// count changes the number of a key's users and returns its semaphore.
func (s *slots) count(key string, change int) *semaphore.Weighted {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.used == nil {
		s.used = map[string]*slot{}
	}
	if s.used[key] == nil {
		s.used[key] = &slot{Weighted: semaphore.NewWeighted(s.size)}
	}
	one := s.used[key]
	if one.users += change; one.users == 0 {
		delete(s.used, key)
	}
	return one.Weighted
}

// limits count what each tenant and each anonymous address has open.
type limits struct{ requests, watches, large, reads, bulk, anonymous, forwarded slots }

func newLimits() *limits {
	return &limits{
		requests: slots{size: MaxRequests},
		watches:  slots{size: MaxWatches},
		large:    slots{size: MaxLargeRequests},
		reads:    slots{size: MaxReads},
		bulk:     slots{size: MaxBulkRequests},

		anonymous: slots{size: MaxAnonymousRequests},
		forwarded: slots{size: MaxForwardedRequests},
	}
}

// streamed is the key in an operation's metadata that exempts it from MaxReads, because its
// response is not held in memory and may take long.
const streamed = "streamed"

// limit runs a handler if the call gets its slots. A call without a scope counts for the caller's
// account.
func (l *limits) limit(c *call, w http.ResponseWriter, next http.HandlerFunc) {
	needs := l.ofTenant(c)
	if levelOf(c.operation) == access.Anonymous {
		needs = l.ofOrigin(c)
	}
	for _, need := range needs {
		release := need.take(c.request.Context())
		if release == nil {
			writeProblem(w, need.refusal())
			return
		}
		defer release()
	}
	next(w, c.request)
}

// need is one slot that a call must have.
type need struct {
	slots *slots
	key   string
	waits bool
	who   string // the holder and the unit of the slots, for the refusal
	what  string
}

func (n need) take(ctx context.Context) (release func()) {
	if n.waits {
		return n.slots.wait(ctx, n.key)
	}
	return n.slots.try(n.key)
}

func (n need) refusal() *api.Problem {
	if n.what == "watches" { // released clients expect this class
		return api.ProblemOf(fmt.Errorf("%w: the tenant has %d watches open, which is the limit; end one first", cluster.ErrOverQuota, n.slots.size))
	}
	const status = http.StatusTooManyRequests
	return &api.Problem{
		Title:  http.StatusText(status),
		Status: status,
		Code:   api.CodeOf(status),
		Detail: fmt.Sprintf("%s has %d %s open, which is the limit; try again when some have ended", n.who, n.slots.size, n.what),
	}
}

// ofTenant lists the slots of an authenticated call.
func (l *limits) ofTenant(c *call) []need {
	key := accountOf(c.caller)
	if key == "" {
		return nil
	}
	if c.scoped {
		key = c.scope
	}
	of := func(slots *slots, waits bool, what string) need { return need{slots, key, waits, "the tenant", what} }
	needs := []need{of(&l.requests, false, "requests")}
	switch op, r := c.operation, c.request; {
	case op.OperationID == "watch":
		return append(needs, of(&l.watches, false, "watches"))
	case op.Method == http.MethodGet && op.Metadata[streamed] == nil:
		return append(needs, of(&l.reads, true, "unread responses"))
	case op.MaxBodyBytes > MaxBody:
		// Sessions share connections with other tenants, and the unread body of a waiting request
		// would use up the flow-control window of HTTP/2.
		return append(needs, of(&l.bulk, c.caller.By != cluster.BySession, "dry runs and explanations"))
	case op.Method != http.MethodGet && (r.ContentLength > LargeBody || r.ContentLength < 0):
		return append(needs, of(&l.large, false, "large requests"))
	}
	return needs
}

// ofOrigin lists the slots of an anonymous call. Each client of a proxy has a small share of the
// proxy's slots, so a forged X-Forwarded-For gains nothing.
func (l *limits) ofOrigin(c *call) (needs []need) {
	const who, what = "this address", "requests without a credential"
	peer := network(c.request.RemoteAddr).String()
	if claimed := c.origin.Forwarded; claimed.IsValid() {
		client := network(netip.AddrPortFrom(claimed, 0).String()).String()
		needs = append(needs, need{&l.forwarded, peer + " " + client, false, who, what})
	}
	return append(needs, need{&l.anonymous, peer, false, who, what})
}

// accountOf is the key under which a caller is counted where no single tenant is known. It is empty
// for operators and nodes, which are exempt.
func accountOf(who access.Caller) string {
	switch {
	case who.Operator || who.By == "":
		return ""
	case who.OnlyMetrics:
		return "key " + who.CredentialID
	case len(who.Roles) == 0:
		return "user " + who.User
	}
	return strings.Join(who.Tenants(), ",")
}
