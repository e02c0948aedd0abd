// Package registrytest runs a real container registry with a password for a test: Debian's
// docker-registry, on loopback, where the Docker Engine accepts plain HTTP.
package registrytest

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/ciaocloud/ciao/internal/require"
)

// The only account of every Registry.
const (
	User     = "deploy"
	Password = "correct horse: battery"
)

// Registry refuses every request without the account's password.
type Registry struct {
	Host string // 127.0.0.1:PORT
	down atomic.Bool
}

// SetDown makes the registry drop every connection, or answer again.
func (r *Registry) SetDown(down bool) { r.down.Store(down) }

const configuration = `version: 0.1
log: {level: error, accesslog: {disabled: true}}
storage: {filesystem: {rootdirectory: %q}}
auth: {htpasswd: {realm: test, path: %q}}
http: {net: unix, addr: %q, secret: test}
`

// Start starts an empty registry, which ends with the test.
func Start(t testing.TB) *Registry {
	t.Helper()
	command := exec.Command(program(t), "serve", "config.yml")
	command.Dir, command.SysProcAttr = t.TempDir(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	// The server cannot report a port that the kernel chose, so a proxy listens in its place.
	socket, accounts := "@ciao-registry-"+rand.Text(), filepath.Join(command.Dir, "htpasswd")
	hash, err := bcrypt.GenerateFromPassword([]byte(Password), bcrypt.MinCost)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(accounts, fmt.Appendf(nil, "%s:%s\n", User, hash), 0o600))
	settings := fmt.Appendf(nil, configuration, filepath.Join(command.Dir, "data"), accounts, socket)
	require.NoError(t, os.WriteFile(filepath.Join(command.Dir, "config.yml"), settings, 0o600))
	log, err := os.Create(filepath.Join(command.Dir, "log"))
	require.NoError(t, err)
	defer log.Close()
	command.Stdout, command.Stderr = log, log
	started, ended := make(chan error), make(chan struct{})
	go func() {
		// Pdeathsig fires when the parent thread exits, which another goroutine could cause.
		runtime.LockOSThread()
		defer close(ended)
		started <- command.Start()
		command.Wait()
	}()
	require.NoError(t, <-started)
	t.Cleanup(func() { command.Process.Kill(); <-ended })

	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if conn, err := dial(t.Context(), "", ""); err == nil {
			conn.Close()
			break
		} else if time.Now().After(deadline) {
			said, _ := os.ReadFile(log.Name())
			t.Fatalf("the registry does not listen: %v\n%s", err, said)
		}
	}
	r := &Registry{}
	proxy := &httputil.ReverseProxy{
		Rewrite:   func(q *httputil.ProxyRequest) { q.Out.URL.Scheme, q.Out.URL.Host = "http", r.Host },
		Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true},
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if r.down.Load() {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, q)
	}))
	r.Host = server.Listener.Addr().String()
	server.Start()
	t.Cleanup(server.Close)
	return r
}

// program finds the server on the PATH, or where `make test-images` unpacks it.
func program(t testing.TB) string {
	t.Helper()
	if path, err := exec.LookPath("docker-registry"); err == nil {
		return path
	}
	directory, err := os.Getwd()
	require.NoError(t, err)
	for ; directory != "/"; directory = filepath.Dir(directory) {
		if path, err := exec.LookPath(filepath.Join(directory, "bin/docker-registry/usr/bin/docker-registry")); err == nil {
			return path
		}
	}
	require.Lack(t, "registry", "docker-registry is not installed (with apt, `make test-images` unpacks it)")
	return ""
}
