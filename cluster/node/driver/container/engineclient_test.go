package container

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/api"
	"github.com/docker/docker/api/types/versions"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

// fakeConnection returns a connection to a fake engine that handler serves.
func fakeConnection(t *testing.T, handler http.HandlerFunc) *connection {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	client, err := newEngineClient("tcp://" + server.Listener.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { client.engine().Close() })
	return &connection{engineClient: client}
}

func TestAPIVersionFollowsTheEngine(t *testing.T) {
	type release struct {
		oldest, newest, spoken string
		refusesOnce            bool
	}
	var running atomic.Pointer[release]
	var spoken atomic.Value
	c := fakeConnection(t, func(w http.ResponseWriter, r *http.Request) {
		engine := running.Load()
		w.Header().Set("Api-Version", engine.newest)
		if r.URL.Path == "/_ping" {
			return
		}
		version, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v"), "/")
		spoken.Store(version)
		if versions.LessThan(version, engine.oldest) || versions.GreaterThan(version, engine.newest) || strings.Contains(r.URL.Path, "invalid") {
			http.Error(w, "refused", http.StatusBadRequest)
			return
		}
		io.WriteString(w, "[]")
	})
	for _, engine := range []release{
		{oldest: "1.12", newest: "1.41", spoken: "1.41"},
		{oldest: "1.44", newest: "1.99", spoken: api.DefaultVersion, refusesOnce: true},
		{oldest: "1.12", newest: "1.41", spoken: "1.41", refusesOnce: true},
		{oldest: "1.24", newest: "1.45", spoken: "1.45"},
	} {
		running.Store(&engine)
		if _, err := c.containers(t.Context()); engine.refusesOnce != errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrInvalid) {
			t.Errorf("the first call to %+v: %v", engine, err)
		}
		if _, err := c.containers(t.Context()); err != nil || spoken.Load() != engine.spoken {
			t.Errorf("the second call to %+v has the version %s: %v", engine, spoken.Load(), err)
		}
		if _, _, err := c.inspect(t.Context(), "invalid"); !errors.Is(err, cluster.ErrInvalid) {
			t.Errorf("an invalid call to %+v: %v", engine, err)
		}
	}
}
