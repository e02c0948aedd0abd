//go:build browser

package journeytest

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/bat/programs"
	"github.com/ciaocloud/ciao/bat/programs/programstest"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/internal/packages"
	"github.com/ciaocloud/ciao/internal/registrytest"
	"github.com/ciaocloud/ciao/internal/require"
)

const (
	siteAddress = "localhost:8893"
	site        = "https://" + siteAddress
	users       = "/var/lib/ciao/singlevm/users/"

	// complaint is the error with which version 2 of the application exits.
	complaint = `column "title" does not exist`
)

// machine has a cluster that serves the web UI, and a registry with the application's images.
type machine struct {
	registry *registrytest.Registry
}

func newMachine(t *testing.T) machine {
	require.Docker(t)
	m := machine{registrytest.Start(t)}
	m.registry.PushArchive(t, "nginx:1", programstest.Image(t, programs.Nginx).Archive)
	postgres := programstest.Image(t, programs.PostgreSQL)
	m.registry.PushArchive(t, "postgresql:15", postgres.Archive)

	// The application needs psql, so it is a layer on PostgreSQL's files.
	layers := [][]byte{read(t, postgres.Tar), layerOf(t, "srv/cgi-bin/notes", read(t, "testdata/notes.sh"))}
	for tag, statement := range map[string]string{"notes:1": "create table if not exists notes (id serial, note text)", "notes:2": "select title from notes"} {
		start := fmt.Sprintf("psql -qc '%s' && exec httpd -f -vv -p 8000 -h /srv", statement)
		m.registry.Push(t, tag, fmt.Appendf(nil, `{"os": "linux", "architecture": "amd64", "rootfs": {"type": "layers", "diff_ids": [%q, %q]},
			"config": {"Env": ["PATH=/usr/local/bin:/usr/sbin:/usr/bin"], "Cmd": ["sh", "-c", %q]}}`,
			registrytest.Digest(layers[0]), registrytest.Digest(layers[1]), start), layers...)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	if said, err := exec.CommandContext(ctx, "../../../bin/singlevm", "setup", "--web-url", site).CombinedOutput(); err != nil {
		t.Fatalf("singlevm setup: %v\n%s", err, said)
	}
	isolateChromium(t)
	return m
}

// isolateChromium gives Chromium a network namespace that reaches only the site. Beside the
// cluster, it would abort its requests whenever an interface changes (ERR_NETWORK_CHANGED).
func isolateChromium(t *testing.T) {
	const name = "browser"
	for _, arguments := range [][]string{{"netns", "add", name}, {"-n", name, "link", "set", "lo", "up"}} {
		if said, err := exec.CommandContext(t.Context(), "ip", arguments...).CombinedOutput(); err != nil {
			t.Fatalf("ip %v: %v: %s", arguments, err, said)
		}
	}
	program := filepath.Join(t.TempDir(), "chromium")
	require.NoError(t, os.WriteFile(program, fmt.Appendf(nil, "#!/bin/sh\nexec nsenter --net=%s %q \"$@\"\n", netns.Path(name), packages.Chromium()), 0o755))
	t.Setenv("CIAO_CHROMIUM", program)

	var listener net.Listener
	require.NoError(t, netns.InsidePath(netns.Path(name), func() (err error) {
		listener, err = net.Listen("tcp4", siteAddress)
		return err
	}))
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			browser, err := listener.Accept()
			if err != nil {
				return
			}
			go forward(browser)
		}
	}()
}

// forward connects a browser to the site until either side closes.
func forward(browser net.Conn) {
	defer browser.Close()
	daemon, err := net.Dial("tcp", siteAddress)
	if err != nil {
		return
	}
	go func() {
		io.Copy(daemon, browser)
		daemon.Close()
	}()
	io.Copy(browser, daemon)
}

// invite has a tenant's owner invite a member, and returns the link.
func (machine) invite(t *testing.T, tenant string) string {
	owner, err := client.New(client.Config{Controller: "198.51.100.1", Certificate: users + tenant + ".pem", CA: users + "ca.pem"})
	require.NoError(t, err)
	defer owner.Close()
	ann, err := owner.CreateUser(t.Context(), api.CreateUser{Name: "ann", Role: cluster.RoleMember})
	require.NoError(t, err)
	return ann.InvitationURL
}

// heldRegistry returns another address of the registry, which serves images only after release.
func (m machine) heldRegistry(t *testing.T) (host string, release func()) {
	released := make(chan struct{})
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: m.registry.Host})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v2/" { // the engine's first request has a short timeout
			<-released
		}
		proxy.ServeHTTP(w, r)
	}))
	release = sync.OnceFunc(func() { close(released) })
	t.Cleanup(func() { release(); server.Close() })
	return server.Listener.Addr().String(), release
}

// layerOf returns an image layer with one program.
func layerOf(t *testing.T, name string, content []byte) []byte {
	var layer bytes.Buffer
	w := tar.NewWriter(&layer)
	require.NoError(t, w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(content))}))
	_, err := w.Write(content)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return layer.Bytes()
}

func read(t *testing.T, name string) []byte {
	content, err := os.ReadFile(name)
	require.NoError(t, err)
	return content
}
