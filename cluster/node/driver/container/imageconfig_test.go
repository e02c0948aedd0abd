package container_test

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive/archivetest"
	ours "github.com/ciaocloud/ciao/cluster/node/driver/container"
	busyboxprogram "github.com/ciaocloud/ciao/internal/busybox"
	"github.com/ciaocloud/ciao/internal/registrytest"
	"github.com/ciaocloud/ciao/internal/require"
)

// behind returns a driver of the node whose requests pass a handler, which may forward them to the
// engine.
func (n *node) behind(t *testing.T, handle func(w http.ResponseWriter, q *http.Request, engine http.Handler)) *ours.Driver {
	proxy := &httputil.ReverseProxy{
		Rewrite:   func(q *httputil.ProxyRequest) { q.Out.URL.Scheme, q.Out.URL.Host = "http", "engine" },
		Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return n.engine.Dialer()(ctx) }},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) { handle(w, q, proxy) }))
	t.Cleanup(server.Close)
	config := n.config
	config.Host = "tcp://" + server.Listener.Addr().String()
	return (&node{config: config}).open(t)
}

// likeDocker28 returns a driver whose engine inspects the images that begin with a layer as Docker
// 28 does when containerd's store lacks that layer's blob.
func (n *node) likeDocker28(t *testing.T, diffID string) *ours.Driver {
	return n.behind(t, func(w http.ResponseWriter, q *http.Request, engine http.Handler) {
		if !strings.Contains(q.URL.Path, "/images/") || !strings.HasSuffix(q.URL.Path, "/json") {
			engine.ServeHTTP(w, q)
			return
		}
		answer := httptest.NewRecorder()
		engine.ServeHTTP(answer, q)
		body := answer.Body.Bytes()
		var found image.InspectResponse
		if json.Unmarshal(body, &found) == nil && slices.Index(found.RootFS.Layers, diffID) == 0 {
			body, _ = json.Marshal(map[string]any{"Id": found.ID, "RepoTags": found.RepoTags, "RepoDigests": found.RepoDigests, "Config": struct{}{}})
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(answer.Code)
		w.Write(body)
	})
}

// An uploaded and a pulled image share a layer. Docker 28.0 to 29.1.1 with containerd's store omit
// the pulled one's configuration by themselves; for other engines a proxy does.
func TestIncompleteImageLosesNothing(t *testing.T) {
	require.Slow(t)
	t.Parallel() // it mostly waits for the engine
	require.Docker(t)
	r, n := registrytest.Start(t), newNode(t, "")
	files, err := busyboxprogram.Archive(t.Context())
	require.NoError(t, err)
	base := append(files, bytes.Repeat([]byte{0}, 512)...) // no other test has this layer
	top := archiveOf(t, member{tar.Header{Name: "unique", Mode: 0o644}, random(8)})
	first := n.instance(t, untilStopped)
	first.Image = uploaded(t, cluster.FormatDockerArchive, archivetest.Docker(t, archivetest.Image{Layers: [][]byte{base}}))
	require.NoError(t, n.driver.Create(t.Context(), first, nil))
	push := func(name string, config container.Config) string {
		config.Env = []string{"PATH=/bin"} // and no command
		text, err := json.Marshal(map[string]any{
			"architecture": runtime.GOARCH, "os": "linux", "config": config,
			"rootfs": map[string]any{"type": "layers", "diff_ids": []string{registrytest.Digest(base), registrytest.Digest(top)}},
		})
		require.NoError(t, err)
		return r.Push(t, name, text, base, top).Reference
	}
	config := declaring("/srv/db")
	config.Healthcheck = &container.HealthConfig{Test: []string{"CMD", "true"}}
	pulled := push("shop/db:1", config)

	direct := n.driver
	t.Cleanup(func() { n.driver = direct })
	n.driver = n.likeDocker28(t, registrytest.Digest(base))
	start := func(t *testing.T) *changing {
		c := n.changing(t, pulled)
		c.instance.Login = puller{}.with(registrytest.Password).instance.Login
		return c
	}
	wantCheck := func(c *changing) {
		c.t.Helper()
		if h, err := c.driver.ImageCheck(c.t.Context(), c.instance.ID); err != nil || !slices.Equal(h.Command, []string{"true"}) {
			c.t.Errorf("the image's health check is %+v, %v", h, err)
		}
	}
	const write, read = "echo file >/file; echo rows >/srv/db/rows", "cat /file /srv/db/rows"

	t.Run("a volume is attached", func(t *testing.T) {
		c := start(t).with()
		found, err := n.engine.ImageInspect(t.Context(), c.inspect().Image)
		require.NoError(t, err)
		t.Logf("the engine itself omits the configuration: %t", found.RootFS.Type == "")
		c.want(write, "")
		wantCheck(c)
		c.with(emptyVolume(t, "/other")).want(read, "file rows")
		wantCheck(c)
		c.delete()
	})
	t.Run("a volume covers the VOLUME", func(t *testing.T) {
		v := emptyVolume(t, "/srv")
		c := start(t).with(v)
		c.want(write, "")
		wantFile(t, v, "db/rows", "rows\n")
		c.delete()
	})
	t.Run("an earlier release committed the container", func(t *testing.T) {
		c := start(t).with()
		c.want(write, "")
		found := c.inspect()
		found.Config.Labels["ciao.kept"] = fmt.Sprintf(`{"volumes":[{"name":%q,"target":"/srv/db"}]}`, found.Mounts[0].Name)
		_, err := n.engine.ContainerCommit(t.Context(), found.ID, container.CommitOptions{
			Reference: "ciao-kept/" + n.config.Cluster + ":" + c.instance.ID, Config: found.Config,
		})
		require.NoError(t, err)
		require.NoError(t, n.engine.ContainerRemove(t.Context(), found.ID, container.RemoveOptions{Force: true}))
		c.with().want(read, "file rows")
		c.delete()
	})
	t.Run("its settings are bounded", func(t *testing.T) {
		c := start(t)
		c.instance.Spec.Image = push("shop/db:long", declaring(strings.Repeat("/ab", 100)))
		if err := n.driver.Create(t.Context(), c.instance, nil); !errors.Is(err, cluster.ErrInvalid) {
			t.Errorf("got %v, want a refusal", err)
		}
	})
	inCluster := filters.NewArgs(filters.Arg("label", ours.LabelCluster+"="+n.config.Cluster))
	left, err := n.engine.ContainerList(t.Context(), container.ListOptions{All: true, Filters: inCluster})
	if err != nil || len(left) != 1 {
		t.Errorf("%d containers, %v; want only that of the uploaded image", len(left), err)
	}
}

// The engine confirms a commit that it has not made, first without and then with an earlier one.
func TestContainerStaysUntilItsCopyIsReadBack(t *testing.T) {
	t.Parallel()
	require.Docker(t)
	n := newNode(t, "")
	forgetful := n.behind(t, func(w http.ResponseWriter, q *http.Request, engine http.Handler) {
		if strings.HasSuffix(q.URL.Path, "/commit") {
			io.WriteString(w, "{}")
			return
		}
		engine.ServeHTTP(w, q)
	})
	c := n.changing(t, busybox).with()
	for _, word := range []string{"one", "two"} {
		c.want("echo "+word+" >/file", "")
		require.NoError(t, n.driver.Stop(t.Context(), c.instance.ID, 0))
		next, v := c.instance, emptyVolume(t, "/"+word)
		next.Generation++
		next.Volumes = append(next.Volumes, v)
		if err := forgetful.Create(t.Context(), next, nil); !errors.Is(err, cluster.ErrUnavailable) {
			t.Errorf("got %v, want an error that is retried", err)
		}
		c.with(v).want("cat /file", word)
	}
}

func TestInterruptedReadIsCollected(t *testing.T) {
	require.Docker(t)
	n := newNode(t, "")
	var name atomic.Value
	killed := n.behind(t, func(w http.ResponseWriter, q *http.Request, engine http.Handler) {
		switch {
		case name.Load() != nil:
			panic(http.ErrAbortHandler)
		case strings.HasSuffix(q.URL.Path, "/containers/create"):
			name.Store(q.URL.Query().Get("name"))
		case strings.HasSuffix(q.URL.Path, busybox+"/json"):
			found, _ := n.engine.ImageInspect(q.Context(), busybox)
			json.NewEncoder(w).Encode(image.InspectResponse{ID: found.ID, RepoTags: found.RepoTags})
			return
		case strings.Contains(q.URL.Path, "/images/sha256:"):
			json.NewEncoder(w).Encode(image.InspectResponse{ID: path.Base(path.Dir(q.URL.Path))})
			return
		}
		engine.ServeHTTP(w, q)
	})
	if err := killed.Create(t.Context(), n.instance(t, untilStopped), nil); err == nil {
		t.Fatal("the driver was not interrupted")
	}
	left, err := n.engine.ContainerInspect(t.Context(), name.Load().(string))
	if err != nil || !strings.HasPrefix(left.Name, "/ciao-config-") {
		t.Fatalf("no temporary container is left: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patient)
	defer cancel()
	removed, failed := n.engine.ContainerWait(ctx, left.ID, container.WaitConditionRemoved)
	n.driver.Watch(ctx)
	select {
	case <-removed:
	case err := <-failed:
		t.Errorf("the next launcher does not remove it: %v", err)
	}
}
