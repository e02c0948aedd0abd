package container_test

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/internal/require"
)

// dying opens a driver that loses its engine for good when the engine has carried out the given
// number of changes. Not even its clean-up gets through, as if its process had been killed. The
// last change is stored in last.
func (n *node) dying(t *testing.T, changes int32, last *atomic.Value) *container.Driver {
	t.Helper()
	directory, err := os.MkdirTemp("", "ciao-proxy") // short enough for a socket's name
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(directory) })
	listener, err := net.Listen("unix", filepath.Join(directory, "s"))
	require.NoError(t, err)
	var done atomic.Int32
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "engine"})
	proxy.Transport = &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", strings.TrimPrefix(n.config.Host, "unix://"))
	}}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if done.Load() >= changes {
			panic(http.ErrAbortHandler)
		}
		if (r.Method == http.MethodPost || r.Method == http.MethodDelete) && done.Add(1) == changes {
			last.Store(r.Method + " " + r.URL.Path)
			proxy.ServeHTTP(unheard{}, r)
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	})}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	config := n.config
	config.Host = "unix://" + listener.Addr().String()
	return (&node{config: config}).open(t)
}

// unheard discards an answer.
type unheard struct{}

func (unheard) Header() http.Header            { return http.Header{} }
func (unheard) Write(data []byte) (int, error) { return len(data), nil }
func (unheard) WriteHeader(int)                {}

// The launcher dies after each step of a change of volumes, alone or with the engine. Whether the
// next launcher finishes the change, reverts it or deletes the instance, nothing is lost or left.
func TestCrashWhileVolumesChange(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	engine := newPrivateEngine(t)
	n := newNode(t, engine.host)
	image := n.image(t, declaring("/srv/db", "/cache"), 0)
	const files = " /rows /srv/db/rows /cache/rows"
	for step := int32(1); ; step++ {
		// A volume above a VOLUME takes every step: commit, removal, probe, fill and flattening.
		var crashed []*changing
		var last atomic.Value
		for range 4 {
			c := n.changing(t, image)
			c.with().want("echo 1 | tee"+files, "1")
			require.NoError(t, n.driver.Stop(t.Context(), c.instance.ID, 0))
			c.instance.Generation, c.instance.Volumes = 2, []driver.Volume{emptyVolume(t, "/srv")}
			if err := n.dying(t, step, &last).Create(t.Context(), c.instance, nil); err == nil {
				if step < 7 {
					t.Fatalf("the change has only %d steps", step-1)
				}
				return
			}
			crashed = append(crashed, c)
		}
		t.Log("crash after", last.Load())
		n.driver = n.open(t)
		crashed[0].start().want("cat"+files, "1 1 1")
		crashed[0].delete()

		engine.end(t, syscall.SIGKILL)
		if strings.HasSuffix(last.Load().(string), "/commit") {
			markDead(t, engine, crashed[1].instance.ID)
		}
		engine.begin(t)
		n.driver = n.open(t)
		crashed[1].start().want("cat"+files, "1 1 1")
		wantFile(t, crashed[1].instance.Volumes[0], "db/rows", "1\n")
		crashed[2].with().want("cat"+files, "1 1 1")
		for _, c := range crashed[1:] {
			c.delete()
		}
	}
}

// The engine does not protect a container from removal while it exports it.
func TestCancelledCreateLeavesTheProbeToItsCopy(t *testing.T) {
	require.Slow(t)
	require.Docker(t)
	require.Root(t)
	n := newNode(t, "")
	c := n.changing(t, n.image(t, declaring("/srv/db"), 0))
	c.with().want("echo 1 | tee /rows /srv/db/rows", "1")
	require.NoError(t, n.driver.Stop(t.Context(), c.instance.ID, 0))
	c.instance.Generation, c.instance.Volumes = 2, []driver.Volume{emptyVolume(t, "/srv")}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := n.driver.Create(ctx, c.instance, func(_, message string) {
		if strings.HasPrefix(message, "copying the image") {
			cancel()
		}
	})
	if err == nil {
		t.Fatal("the create was not cancelled")
	}
	c.inspect() // fails without a container
	c.start().want("cat /rows /srv/db/rows", "1 1")
	c.delete()
}

// markDead leaves a container as an engine does that is killed when it has begun to remove it.
func markDead(t *testing.T, engine *privateEngine, instance string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(engine.directory, "data/containers/*/config.v2.json"))
	require.NoError(t, err)
	for _, name := range names {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		if bytes.Contains(text, []byte(instance)) && bytes.Contains(text, []byte(`"Dead":false`)) {
			require.NoError(t, os.WriteFile(name, bytes.Replace(text, []byte(`"Dead":false`), []byte(`"Dead":true`), 1), 0o600))
			return
		}
	}
	t.Fatal("the engine has no record of the container")
}
