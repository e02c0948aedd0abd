package apiserver

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
	"golang.org/x/sync/semaphore"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// What one tenant may have open at one controller. Operators are exempt.
const (
	MaxRequests = 1024 // of all kinds
	MaxWatches  = 256
	// MaxLargeRequests bounds requests whose body has more than LargeBody bytes or an unknown size.
	MaxLargeRequests = 64
	LargeBody        = 64 << 10
	// MaxReads bounds GET requests, whose answers are built in memory. Further ones wait for up to
	// maxWait.
	MaxReads = 8
	// MaxBulkRequests bounds operations that take a body of more than MaxBody, such as dry runs.
	// Further ones wait like reads.
	MaxBulkRequests = 2
	maxWait         = 30 * time.Second
)

// MaxBody is the most bytes of a request's JSON body.
const MaxBody = 1 << 20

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

// limits count what each tenant has open.
type limits struct{ requests, watches, large, reads, bulk slots }

func newLimits() *limits {
	return &limits{
		requests: slots{size: MaxRequests},
		watches:  slots{size: MaxWatches},
		large:    slots{size: MaxLargeRequests},
		reads:    slots{size: MaxReads},
		bulk:     slots{size: MaxBulkRequests},
	}
}

// streamed is the key in an operation's metadata that exempts it from MaxReads, because its answer
// is not held in memory and may take long.
const streamed = "streamed"

// limit is the middleware that enforces the limits. A request without a scope counts for the
// tenants of its certificate.
func (l *limits) limit(ctx huma.Context, next func(huma.Context)) {
	who := callerOf(ctx.Context())
	if who.admin || who.proof == nil { // the latter is a machine that joins
		next(ctx)
		return
	}
	tenant, scoped := ctx.Context().Value(scopeKey{}).(string)
	if !scoped {
		tenant = who.account()
	}
	r, w := humago.Unwrap(ctx)
	done := l.requests.try(tenant)
	if done == nil {
		writeProblem(w, tooMany(MaxRequests, "requests"))
		return
	}
	defer done()
	release, problem := l.admit(ctx, r, tenant)
	if release == nil {
		writeProblem(w, problem)
		return
	}
	defer release()
	next(ctx)
}

// admit takes the slot that a request needs for its kind. Without one it returns only the problem.
func (l *limits) admit(ctx huma.Context, r *http.Request, tenant string) (release func(), refusal *api.Problem) {
	op := ctx.Operation()
	switch {
	case op.OperationID == "watch":
		return l.watches.try(tenant), api.ProblemOf(errWatches)
	case op.Method == http.MethodGet && op.Metadata[streamed] == nil:
		return l.reads.wait(ctx.Context(), tenant), tooMany(MaxReads, "unread answers")
	case op.MaxBodyBytes > MaxBody:
		return l.bulk.wait(ctx.Context(), tenant), tooMany(MaxBulkRequests, "dry runs")
	case op.Method != http.MethodGet && (r.ContentLength > LargeBody || r.ContentLength < 0):
		return l.large.try(tenant), tooMany(MaxLargeRequests, "large requests")
	}
	return func() {}, nil
}

var errWatches = fmt.Errorf("%w: the tenant has %d watches open, which is the limit; end one first",
	cluster.ErrOverQuota, MaxWatches)

func tooMany(limit int, what string) *api.Problem {
	const status = http.StatusTooManyRequests
	return &api.Problem{
		Title:  http.StatusText(status),
		Status: status,
		Code:   api.CodeOf(status),
		Detail: fmt.Sprintf("the tenant has %d %s open, which is the limit; try again when some have ended", limit, what),
	}
}

// account is the key under which a caller is counted where no single tenant is known.
func (c caller) account() string { return strings.Join(c.tenants, ",") }
