package container_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/registrytest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestLoginPullsWhatAMirrorLacks(t *testing.T) {
	t.Parallel()
	require.Docker(t)
	first, second, hub := registrytest.Start(t), registrytest.Start(t), registrytest.Start(t)
	engine := newPrivateEngine(t, asDockerHub(t, hub), func(e *privateEngine) {
		e.settings["registry-mirrors"] = []string{asMirror(t, first), asMirror(t, second)}
	})
	n := newNode(t, engine.host)
	blue, green := newPuller(t, n, "blue", registrytest.Password), newPuller(t, n, "green", "")
	for name, registry := range map[string]*registrytest.Registry{"shop/first": first, "shop/second": second, "shop/hub": hub} {
		pushUnique(t, registry, name)
		if err := blue.create(name+":1", cluster.PullMissing); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		green.lacks(cluster.PullNever, "does not have it", name+":1")
	}
	blue.lacks(cluster.PullMissing, "", "shop/nowhere:1")
}

// asMirror serves a registry without authentication, because containerd's image store sends no
// credentials to mirrors.
func asMirror(t *testing.T, r *registrytest.Registry) (address string) {
	mirror := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(q *httputil.ProxyRequest) {
		q.SetURL(&url.URL{Scheme: "http", Host: r.Host})
		q.Out.SetBasicAuth(registrytest.User, registrytest.Password)
	}})
	t.Cleanup(mirror.Close)
	return mirror.URL
}

// asDockerHub gives an engine a proxy that connects every address to a registry, with a
// certificate for Docker Hub that the engine trusts. No request leaves loopback.
func asDockerHub(t *testing.T, r *registrytest.Registry) func(*privateEngine) {
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	template := &x509.Certificate{DNSNames: []string{"registry-1.docker.io"}, NotAfter: time.Now().Add(time.Hour)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	require.NoError(t, err)
	trusted := filepath.Join(t.TempDir(), "hub.pem")
	require.NoError(t, os.WriteFile(trusted, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), 0o600))

	hub := httptest.NewUnstartedServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: r.Host}))
	hub.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}}}
	hub.StartTLS()
	t.Cleanup(hub.Close)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		server, err := net.Dial("tcp", hub.Listener.Addr().String())
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		defer server.Close()
		client, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		defer client.Close()
		io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
		go io.Copy(server, client)
		io.Copy(client, server)
	}))
	t.Cleanup(proxy.Close)
	return func(e *privateEngine) {
		e.environment = []string{"SSL_CERT_FILE=" + trusted, "HTTPS_PROXY=" + proxy.URL, "HTTP_PROXY=" + proxy.URL, "NO_PROXY=localhost"}
	}
}
