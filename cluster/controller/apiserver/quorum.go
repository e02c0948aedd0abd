package apiserver

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/access"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	// syncLimit bounds a round, and a request's wait for one.
	syncLimit = 1500 * time.Millisecond
	// syncPause is the time between the attempts of a round.
	syncPause = 50 * time.Millisecond
	// lostAfter is the number of consecutive failed rounds that no election explains.
	lostAfter = 3
	// lostLimit replaces syncLimit for requests after that, because a client may try several
	// controllers before it reports the failure.
	lostLimit = 250 * time.Millisecond
)

var errNoQuorum = cluster.WithCause(fmt.Errorf("%w: the store has no quorum, because this controller does not reach a majority of the controllers; "+
	"instances keep running; an operator must start or reconnect the other controllers", cluster.ErrUnavailable), cluster.CauseNoQuorum)

var errStopping = cluster.WithCause(fmt.Errorf("%w: this controller is stopping; try again, or use another one", cluster.ErrUnavailable),
	cluster.CauseControllerDown)

// quorum brings this controller's rows up to date for requests. Concurrent requests share a round
// trip to the other members. A request never joins a round that has begun, which might miss a write
// that was acknowledged before the request arrived.
type quorum struct {
	sync     func(context.Context) error
	limit    time.Duration // syncLimit, scaled
	wanted   chan struct{} // holds a token while next is not nil
	failures atomic.Int64  // consecutive failed rounds

	mu   sync.Mutex
	next *round // has not begun
}

type round struct {
	done chan struct{}
	err  error // set before done is closed
}

// newQuorum returns nil if sync is nil. A time scale above 1 lengthens elections, so it lengthens
// the timeout too.
func newQuorum(sync func(context.Context) error, timeScale float64) *quorum {
	if sync == nil {
		return nil
	}
	return &quorum{sync: sync, limit: scaled(syncLimit, timeScale), wanted: make(chan struct{}, 1)}
}

// run carries out rounds on demand, one at a time, until ctx ends.
func (q *quorum) run(ctx context.Context) {
	for {
		select {
		case <-q.wanted:
		case <-ctx.Done():
			return
		}
		q.mu.Lock()
		current := q.next
		q.next = nil
		q.mu.Unlock()
		if current.err = q.attempt(ctx); current.err == nil {
			q.failures.Store(0)
		} else {
			q.failures.Add(1)
		}
		close(current.done)
	}
}

// attempt retries, because the members refuse reads for a moment when their leader changes. An
// error with a cause is final.
func (q *quorum) attempt(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, q.limit)
	defer cancel()
	for {
		switch err := q.sync(limited); {
		case err == nil, cluster.CauseOf(err) != "":
			return err
		case errors.Is(err, store.ErrClosed), ctx.Err() != nil:
			return errStopping
		}
		if wait.Sleep(limited, syncPause) != nil {
			return errNoQuorum
		}
	}
}

// await returns nil once all writes that any controller acknowledged before the call are visible.
// Its errors have a cause.
func (q *quorum) await(ctx context.Context) error {
	q.mu.Lock()
	if q.next == nil {
		q.next = &round{done: make(chan struct{})}
		q.wanted <- struct{}{}
	}
	joined := q.next
	q.mu.Unlock()
	limit := q.limit
	if q.lost() {
		limit = lostLimit
	}
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	select {
	case <-joined.done:
		return joined.err
	case <-timeout.C:
		return errNoQuorum
	case <-ctx.Done(): // if it is the client that has left, nobody reads the answer
		return errStopping
	}
}

func (q *quorum) lost() bool { return q.failures.Load() >= lostAfter }

// needsQuorum reports whether an operation is refused when the rows may be stale. Controllers and
// monitoring must be able to query a controller without a quorum, and a node joins a stream without
// reading the store.
func needsQuorum(op *huma.Operation) bool {
	return levelOf(op) != access.Peer && op.OperationID != "get-metrics" && op.OperationID != "join-stream"
}

// catchUp precedes authentication, so that a credential that was issued or revoked at another
// controller takes effect here at once.
func (s *Server) catchUp(ctx context.Context, op *huma.Operation) error {
	if s.quorum == nil || !needsQuorum(op) {
		return nil
	}
	return s.quorum.await(ctx)
}

// sendElsewhere refuses a request that has had no effect, so that the client may retry it at
// another controller. why must carry a cluster.Cause.
func sendElsewhere(w http.ResponseWriter, why error) {
	problem := api.ProblemOf(why)
	problem.Status, problem.Title = http.StatusServiceUnavailable, http.StatusText(http.StatusServiceUnavailable)
	w.Header().Set(api.ElsewhereHeader, string(cluster.CauseOf(why)))
	writeProblem(w, problem)
}

// endStaleReads ends watches and streams while the quorum is lost, until ctx ends. Otherwise a
// watch on a controller that is cut off would look like one of a cluster in which nothing happens.
func (s *Server) endStaleReads(ctx context.Context) {
	for wait.Sleep(ctx, s.config.JudgeAgain) == nil {
		var open []*request
		for key := range s.running.requests.Range {
			if one := key.(*request); one.reads {
				open = append(open, one)
			}
		}
		var err error
		for len(open) > 0 && ctx.Err() == nil {
			if err = s.quorum.await(ctx); err == nil || s.quorum.lost() {
				break
			}
		}
		if err != nil {
			for _, one := range open {
				one.end(err)
			}
		}
	}
}
