package apiserver

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func runningQuorum(t *testing.T, sync func(context.Context) error) *quorum {
	q := newQuorum(sync, 1)
	go q.run(t.Context())
	return q
}

// Each request must see a write that was acknowledged just before it, although rounds are shared.
func TestSharedRoundsAreLinearizable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var committed, visible, rounds atomic.Int64
		q := runningQuorum(t, func(context.Context) error {
			rounds.Add(1)
			read := committed.Load()
			time.Sleep(10 * time.Millisecond)
			visible.Store(read)
			return nil
		})
		random := rand.New(rand.NewPCG(1, 2))
		var requests sync.WaitGroup
		for range 500 {
			delay := time.Duration(random.Int64N(int64(200 * time.Millisecond)))
			requests.Go(func() {
				time.Sleep(delay)
				written := committed.Add(1)
				if err := q.await(t.Context()); err != nil || visible.Load() < written {
					t.Errorf("after write %d, a request sees %d: %v", written, visible.Load(), err)
				}
			})
		}
		requests.Wait()
		if n := rounds.Load(); n > 22 {
			t.Errorf("%d rounds of 10 ms in 200 ms: they are not shared", n)
		}
	})
}

func TestRequestsOutlastAnElectionButNotALostQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hangs atomic.Bool
		elected := time.Now().Add(time.Second)
		q := runningQuorum(t, func(ctx context.Context) error {
			if hangs.Load() {
				<-ctx.Done()
				return ctx.Err()
			}
			if time.Now().Before(elected) {
				return errors.New("no leader")
			}
			return nil
		})
		if err := q.await(t.Context()); err != nil {
			t.Fatalf("during an election: %v", err)
		}
		hangs.Store(true)
		for range 10 {
			limit, began := 2*time.Second, time.Now()
			if q.lost() {
				limit = lostLimit
			}
			if err := q.await(t.Context()); cluster.CauseOf(err) != cluster.CauseNoQuorum || time.Since(began) > limit {
				t.Fatalf("after %v: %v", time.Since(began), err)
			}
			time.Sleep(300 * time.Millisecond)
		}
		if !q.lost() {
			t.Error("the quorum does not count as lost")
		}
		hangs.Store(false)
		time.Sleep(syncLimit) // for the round that hangs
		if err := q.await(t.Context()); err != nil || q.lost() {
			t.Errorf("with the quorum back: %v, lost %t", err, q.lost())
		}
	})
}

func TestOnlyALostQuorumEndsReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var away atomic.Bool
		s := &Server{config: Config{JudgeAgain: judgeAgain}, quorum: runningQuorum(t, func(context.Context) error {
			if away.Load() {
				return errors.New("no leader")
			}
			return nil
		})}
		go s.endStaleReads(t.Context())
		watch, endWatch := context.WithCancelCause(t.Context())
		upload, endUpload := context.WithCancelCause(t.Context())
		s.running.add(&request{reads: true, end: endWatch})
		s.running.add(&request{end: endUpload})
		away.Store(true)
		time.Sleep(5 * time.Second)
		away.Store(false)
		time.Sleep(time.Minute)
		if watch.Err() != nil {
			t.Fatal("a slow election has ended the watch")
		}
		away.Store(true)
		time.Sleep(judgeAgain + (lostAfter+2)*syncLimit) // a request may time out just before its round
		if cluster.CauseOf(context.Cause(watch)) != cluster.CauseNoQuorum || upload.Err() != nil {
			t.Errorf("the watch: %v; the upload: %v", context.Cause(watch), upload.Err())
		}
	})
}

// The store of an outdated controller closes while requests are under way.
func TestClosedStoreIsNoInternalError(t *testing.T) {
	if problem := new(Server).translate(t.Context(), store.ErrClosed); problem.Code != "unavailable" {
		t.Errorf("%+v", problem)
	}
}
