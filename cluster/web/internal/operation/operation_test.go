package operation

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/internal/require"
)

func forever(ctx context.Context, observer deploy.Observer) error {
	observer.Send(project.StatusChanged{Service: "db", Status: "starting"})
	<-ctx.Done()
	return ctx.Err()
}

func TestOperationOutlivesItsRequestUntilItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Set
		ctx, leave := context.WithCancel(t.Context())
		request := Request{Tenant: "blue", Project: "shop", Key: "click"}
		require.NoError(t, s.Start(ctx, request, forever))
		leave()
		require.NoError(t, s.Start(ctx, request, func(context.Context, deploy.Observer) error { panic("a double click has started it twice") }))
		if request.Key = "other"; !errors.Is(s.Start(ctx, request, forever), cluster.ErrConflict) {
			t.Error("a project has two operations")
		}
		time.Sleep(Deadline - time.Second)
		if p := s.Latest("blue", "shop"); !p.Running() || p.Statuses["db"] != "starting" || s.Latest("green", "shop") != nil {
			t.Errorf("before the deadline: %+v", p)
		}
		time.Sleep(2 * time.Second)
		if p := s.Latest("blue", "shop"); p.Err != ErrDeadline {
			t.Errorf("after the deadline: %+v", p)
		}
		if time.Sleep(KeptFor); s.Latest("blue", "shop") != nil {
			t.Error("it is kept forever")
		}
	})
}

func TestBoundsAndShutdown(t *testing.T) {
	var s Set
	start := func(tenant, n int) error {
		return s.Start(t.Context(), Request{Tenant: strconv.Itoa(tenant), Project: strconv.Itoa(n)}, forever)
	}
	for tenant := range MaxRunning/MaxRunningEach + 1 {
		for n := range MaxRunningEach + 1 {
			fits := n < MaxRunningEach && tenant < MaxRunning/MaxRunningEach
			if err := start(tenant, n); fits != (err == nil) || !fits && !errors.Is(err, cluster.ErrOverQuota) {
				t.Fatalf("operation %d of tenant %d: %v", n, tenant, err)
			}
		}
	}
	started := s.Latest("0", "0").Started
	if s.Cancel(t.Context(), "0", "0", started.Add(-1)); !s.Latest("0", "0").Running() {
		t.Error("the page of an earlier operation has cancelled this one")
	}
	s.Cancel(t.Context(), "0", "0", started)
	s.Close()
	if a, b := s.Latest("0", "0").Err, s.Latest("0", "1").Err; a != ErrCancelled || b != ErrShutdown || !errors.Is(start(0, 0), cluster.ErrUnavailable) {
		t.Errorf("cancelled: %v; shut down: %v", a, b)
	}
}

func TestPanicsEndOnlyTheirOperations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Set
		for n := range maxEndedEach + 1 {
			require.NoError(t, s.Start(t.Context(), Request{Project: strconv.Itoa(n)}, func(context.Context, deploy.Observer) error { panic("bug") }))
			synctest.Wait()
		}
		if _, panicked := errors.AsType[Panic](s.Latest("", "1").Err); !panicked || s.Latest("", "0") != nil {
			t.Errorf("the oldest two are %+v and %+v", s.Latest("", "0"), s.Latest("", "1"))
		}
	})
}
