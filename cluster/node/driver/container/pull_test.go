package container_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster"
	busyboxprogram "github.com/ciaocloud/ciao/internal/busybox"
	"github.com/ciaocloud/ciao/internal/require"
)

// registry serves one image (OCI distribution specification, the pull half) and counts the fetches
// of its layer.
type registry struct {
	config []byte
	server *httptest.Server
	blobs  map[string][]byte
	layer  string
	pulls  atomic.Int32
	fault  atomic.Pointer[http.HandlerFunc] // answers in place of the registry
}

const manifestType = "application/vnd.docker.distribution.manifest.v2+json"

func newRegistry(t *testing.T) *registry { return newLabelledRegistry(t, nil) }

func newLabelledRegistry(t *testing.T, labels map[string]string) *registry {
	t.Helper()
	layer, uncompressed := busyboxLayer(t)
	r := &registry{blobs: map[string][]byte{}}
	config, _ := json.Marshal(map[string]any{
		"architecture": "amd64", "os": "linux", "config": map[string]any{"Cmd": []string{"/busybox", "sleep", "1000"}, "Labels": labels},
		"author": random(8), // so that no other test has the image
		"rootfs": map[string]any{"type": "layers", "diff_ids": []string{uncompressed}},
	})
	r.config, r.layer = config, r.add(layer)
	manifest, _ := json.Marshal(map[string]any{
		"schemaVersion": 2, "mediaType": manifestType,
		"config": map[string]any{"mediaType": "application/vnd.docker.container.image.v1+json", "size": len(config), "digest": r.add(config)},
		"layers": []any{map[string]any{"mediaType": "application/vnd.docker.image.rootfs.diff.tar.gzip", "size": len(layer), "digest": r.layer}},
	})
	digest := r.add(manifest)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v2/", func(w http.ResponseWriter, q *http.Request) {
		switch name := q.URL.Path[strings.LastIndex(q.URL.Path, "/")+1:]; {
		case name == "": // the version check
		case r.fault.Load() != nil:
			(*r.fault.Load())(w, q)
		case name == "1" || name == digest:
			w.Header().Set("Content-Type", manifestType)
			w.Header().Set("Docker-Content-Digest", digest)
			w.Write(manifest)
		case r.blobs[name] != nil:
			if name == r.layer {
				r.pulls.Add(1)
			}
			w.Write(r.blobs[name])
		default:
			w.WriteHeader(http.StatusNotFound)
			w.Write([]byte(`{"errors":[{"code":"MANIFEST_UNKNOWN","message":"manifest unknown"}]}`))
		}
	})
	r.server = httptest.NewServer(mux)
	t.Cleanup(r.server.Close)
	return r
}

func (r *registry) add(blob []byte) (digest string) {
	digest = sum(blob)
	r.blobs[digest] = blob
	return digest
}

func sum(blob []byte) string {
	hash := sha256.Sum256(blob)
	return "sha256:" + hex.EncodeToString(hash[:])
}

func busyboxLayer(t *testing.T) (compressed []byte, uncompressed string) {
	t.Helper()
	program, err := os.ReadFile(busyboxprogram.Path())
	require.NoError(t, err)
	var plain, packed bytes.Buffer
	archive := tar.NewWriter(&plain)
	archive.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: "busybox", Mode: 0o755, Size: int64(len(program))})
	archive.Write(program)
	archive.Close()
	compressor := gzip.NewWriter(&packed)
	compressor.Write(plain.Bytes())
	compressor.Close()
	return packed.Bytes(), sum(plain.Bytes())
}

// TestPull has many instances ask for one image that only a registry has.
func TestPull(t *testing.T) {
	require.Docker(t)
	r, engine := newRegistry(t), dial(t, "")
	host := strings.TrimPrefix(r.server.URL, "http://")
	reference := host + "/nested/busybox:1"
	t.Cleanup(func() {
		if _, err := engine.ImageRemove(context.Background(), reference, image.RemoveOptions{}); err != nil {
			t.Errorf("remove the pulled image: %v", err)
		}
	})
	n := newNode(t, "")
	var all sync.WaitGroup
	var told atomic.Int32
	for range 8 {
		instance := n.instance(t, "")
		instance.Spec.Image, instance.Spec.Command = reference, nil
		all.Go(func() {
			err := n.driver.Create(t.Context(), instance, func(step, message string) {
				if step == "pull" && message != "" {
					told.Add(1)
				}
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if got := r.pulls.Load(); got != 1 {
		t.Errorf("the layer was fetched %d times, want once", got)
	}
	if told.Load() == 0 {
		t.Error("nobody was told of the pull")
	}
	// The engine has the image now. Only a service's request makes it ask the registry again.
	var asked atomic.Int32
	down := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { asked.Add(1); w.WriteHeader(http.StatusNotFound) })
	r.fault.Store(&down)
	for _, policy := range []cluster.PullPolicy{cluster.PullMissing, cluster.PullNewer, cluster.PullAlways} {
		again := n.instance(t, "")
		again.Spec.Image, again.Spec.Command, again.Spec.Pull = reference, nil, policy
		err := n.driver.Create(t.Context(), again, nil)
		if got := asked.Swap(0); (got > 0) != (policy != cluster.PullMissing) || (err != nil) != (policy == cluster.PullAlways) {
			t.Errorf("with pull: %s, the registry was asked %d times, and the error is %v", policy, got, err)
		}
	}
	r.fault.Store(nil)
	unknown := n.instance(t, "")
	unknown.Spec.Image = host + "/nested/busybox:2"
	err := n.driver.Create(t.Context(), unknown, nil)
	// The engine's own store and containerd's have different words for it.
	if !errors.Is(err, cluster.ErrNotFound) || !regexp.MustCompile("manifest unknown|failed to resolve").MatchString(err.Error()) {
		t.Errorf("an image that the registry lacks: %v", err)
	}
}

func TestPullWithoutAContainer(t *testing.T) {
	require.Docker(t)
	r, engine, n := newRegistry(t), dial(t, ""), newNode(t, "")
	repository := strings.TrimPrefix(r.server.URL, "http://") + "/nested/busybox"
	instance := n.instance(t, "")
	instance.Spec.Image = repository + ":2"
	if err := n.driver.Pull(t.Context(), instance); !errors.Is(err, cluster.ErrNotFound) {
		t.Errorf("an image that the registry lacks: %v", err)
	}
	instance.Spec.Image = repository + ":1"
	require.NoError(t, n.driver.Pull(t.Context(), instance))
	if all, err := n.driver.List(t.Context()); len(all) > 0 || err != nil {
		t.Errorf("the pull has created %v, %v", all, err)
	}
	_, err := engine.ImageRemove(t.Context(), instance.Spec.Image, image.RemoveOptions{})
	require.NoError(t, err)
}

// TestPullOutlastsAnOutage has a registry fail in each way, and then recover.
func TestPullOutlastsAnOutage(t *testing.T) {
	require.Docker(t)
	answer := func(status int, retryAfter, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", retryAfter)
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(status)
			io.WriteString(w, body)
		}
	}
	r, n := newRegistry(t), newNode(t, "")
	afterLogin := func(w http.ResponseWriter, q *http.Request) {
		switch {
		case q.URL.Path == "/v2/token" && q.FormValue("scope") == "repository:a:pull":
			io.WriteString(w, `{"token":"anonymous"}`)
		case q.Header.Get("Authorization") == "Bearer anonymous":
			answer(429, "1800", "")(w, q)
		default:
			w.Header().Set("WWW-Authenticate", `Bearer realm="`+r.server.URL+`/v2/token",scope="repository:a:pull"`)
			w.WriteHeader(http.StatusUnauthorized)
		}
	}
	for name, test := range map[string]struct {
		fault http.HandlerFunc
		pause string
	}{
		"limit":    {answer(429, "", `{"errors":[{"code":"TOOMANYREQUESTS","message":"slow down"}]}`), "1s"},
		"bare-429": {answer(429, "", ""), "1s"},
		"500":      {answer(500, "", "backend not found"), "1s"},
		"502":      {answer(502, "soon", "<html>"), "1s"},
		"hang-up":  {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, "1s"},
		"later":    {answer(503, "600", ""), "10m0s"},
		"token":    {afterLogin, "30m0s"},
	} {
		t.Run(name, func(t *testing.T) {
			instance := n.instance(t, "")
			instance.Spec.Image, instance.Spec.Command = strings.TrimPrefix(r.server.URL, "http://")+"/"+name+":1", nil
			r.fault.Store(&test.fault)
			err := n.driver.Create(t.Context(), instance, nil)
			if !errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrNotFound) || !strings.HasSuffix(err.Error(), "retrying in "+test.pause) {
				t.Fatalf("%v, want a retry in %s", err, test.pause)
			}
			if r.fault.Store(nil); name == "500" {
				require.NoError(t, n.driver.Create(t.Context(), instance, nil))
				require.NoError(t, n.driver.Delete(t.Context(), instance.ID))
				_, err := n.engine.ImageRemove(t.Context(), instance.Spec.Image, image.RemoveOptions{})
				require.NoError(t, err)
			}
		})
	}
}

// TestUnknownCommand wants the program's name and a class that says that trying again is no use.
func TestUnknownCommand(t *testing.T) {
	require.Docker(t)
	n := newNode(t, "")
	for program, says := range map[string]string{"/no/such/program": `no program "/no/such/program"; correct`, "echo hello": "each word"} {
		instance := n.instance(t, "")
		instance.Spec.Command = []string{program}
		require.NoError(t, n.driver.Create(t.Context(), instance, nil))
		err := n.driver.Start(t.Context(), instance.ID)
		if !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), says) {
			t.Errorf("start of %s: %v, want %q", program, err, says)
		}
		if err := n.driver.Delete(t.Context(), instance.ID); err != nil {
			t.Error(err)
		}
	}
}
