// Package acmetest runs Pebble, the test CA of Let's Encrypt, with a DNS server of its own. Pebble
// really validates challenges, and asks no other DNS server. tools.mod pins its version.
package acmetest

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/internal/child"
	"github.com/ciaocloud/ciao/internal/require"
)

// Options configure a CA. The zero value serves on loopback.
type Options struct {
	// Namespace is the network namespace of the CA and its DNS server; nil is the test's. Its
	// loopback link must be up.
	Namespace *os.File
	Listen    netip.Addr    // address of the directory; 127.0.0.1 by default
	HTTPPort  int           // where the CA validates HTTP-01 challenges; 80 by default
	Lifetime  time.Duration // of certificates, in whole seconds; 90 days by default
	Address   netip.Addr    // of all names, until SetAddress; 127.0.0.1 by default
	// DNS is a further address, such as 198.51.100.1:53, at which the zone is served by UDP and
	// TCP.
	DNS     string
	Blocked []string // names for which the CA refuses orders
	// Bindings are the HMAC keys of external accounts, by key id. With any, one is required.
	Bindings map[string]string
}

// CA is a running Pebble behind a proxy, whose address and certificate outlast a restart.
type CA struct {
	*Zone
	Directory string // URL, for --acme-directory
	ServerCA  string // PEM root of that URL's server, for --acme-ca

	t         testing.TB
	options   Options
	files     string
	resolver  string // address of the zone's server
	client    *http.Client
	intercept atomic.Pointer[func(http.ResponseWriter, *http.Request) bool]
	running   atomic.Pointer[process] // nil while stopped
}

type process struct {
	api, management string // addresses
	stop            func()
}

// Start runs a CA until the test ends.
func Start(t testing.TB, options Options) *CA {
	t.Helper()
	for _, address := range []*netip.Addr{&options.Listen, &options.Address} {
		if !address.IsValid() {
			*address = netip.AddrFrom4([4]byte{127, 0, 0, 1})
		}
	}
	if options.HTTPPort == 0 {
		options.HTTPPort = 80
	}
	ca := &CA{t: t, options: options, files: t.TempDir(), Zone: newZone(t, options.Address)}
	ca.resolver = ca.serveZone("127.0.0.1:0", false)
	if options.DNS != "" {
		ca.serveZone(options.DNS, true)
	}
	ca.serveFront(ca.makeCertificate())
	t.Cleanup(func() {
		if ca.Stop(); t.Failed() {
			t.Logf("Pebble's log:\n%s", ca.Log())
		}
	})
	ca.Restart()
	return ca
}

// Program returns the path of bin/pebble, and builds it if it is missing. Test machines have no
// network, so `make bin/testmachine` builds it before.
func Program(t testing.TB) string {
	t.Helper()
	path, err := program()
	require.NoError(t, err)
	return path
}

var program = sync.OnceValues(func() (string, error) {
	const tools = "cluster/controller/net/acme/acmetest/tools.mod"
	root, err := os.Getwd()
	for ; err == nil; root = filepath.Dir(root) {
		if _, err := os.Stat(filepath.Join(root, tools)); err == nil {
			break
		} else if root == "/" {
			return "", fmt.Errorf("find Pebble: the test does not run in the repository: %w", err)
		}
	}
	path := filepath.Join(root, "bin/pebble")
	if _, missing := os.Stat(path); missing == nil || err != nil {
		return path, err
	}
	partial := fmt.Sprintf("%s.%d", path, os.Getpid()) // another package's test may build it, too
	build := exec.Command("go", "build", "-modfile="+tools, "-o", partial, "github.com/letsencrypt/pebble/v2/cmd/pebble")
	build.Dir = root
	if output, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build Pebble (run `make bin/pebble` with a network): %w\n%s", err, output)
	}
	return path, os.Rename(partial, path)
})

// Stop ends Pebble. Until Restart, the directory's server closes each connection without an answer.
func (ca *CA) Stop() {
	if p := ca.running.Swap(nil); p != nil {
		p.stop()
	}
}

// Restart starts a new Pebble, which has another root and knows no account or certificate.
func (ca *CA) Restart() {
	ca.t.Helper()
	ca.Stop()
	for range 3 { // another program may take a port before Pebble binds it
		if p := ca.launch(); p != nil {
			ca.running.Store(p)
			return
		}
	}
	ca.t.Fatal("Pebble does not start")
}

// Intercept passes each request to handle first, which returns true if it has answered. Nil removes
// the handler.
func (ca *CA) Intercept(handle func(http.ResponseWriter, *http.Request) bool) {
	ca.intercept.Store(&handle)
}

// NewOrderPath is the path of the requests that create orders.
const NewOrderPath = "/order-plz"

// Root returns the PEM root of the certificates that the running Pebble issues.
func (ca *CA) Root() string {
	ca.t.Helper()
	root, err := ca.call(ca.running.Load().management, http.MethodGet, "/roots/0", "")
	require.NoError(ca.t, err)
	return root
}

// SuggestRenewal sets the renewal information (RFC 9773) of a PEM certificate.
func (ca *CA) SuggestRenewal(certificate string, start, end time.Time) {
	ca.t.Helper()
	window := fmt.Sprintf(`{"suggestedWindow": {"start": %q, "end": %q}}`, start.Format(time.RFC3339), end.Format(time.RFC3339))
	body, err := json.Marshal(map[string]string{"Certificate": certificate, "ARIResponse": window})
	require.NoError(ca.t, err)
	_, err = ca.call(ca.running.Load().management, http.MethodPost, "/set-renewal-info/", string(body))
	require.NoError(ca.t, err)
}

// Log returns all that Pebble has printed.
func (ca *CA) Log() string {
	text, _ := os.ReadFile(filepath.Join(ca.files, "log")) // empty before the first start
	return string(text)
}

// inside runs f in the CA's namespace.
func (ca *CA) inside(f func() error) error {
	if ca.options.Namespace == nil {
		return f()
	}
	return netns.Inside(ca.options.Namespace, f)
}

func (ca *CA) listen(address string) (listener net.Listener) {
	ca.t.Helper()
	require.NoError(ca.t, ca.inside(func() (err error) {
		listener, err = net.Listen("tcp", address)
		return err
	}))
	return listener
}

// makeCertificate writes the certificate of both the proxy and Pebble, and makes a client for it.
func (ca *CA) makeCertificate() tls.Certificate {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(ca.t, err)
	template := &x509.Certificate{
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().AddDate(1, 0, 0),
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1), ca.options.Listen.AsSlice()},
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	template.Subject.CommonName = "acmetest"
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(ca.t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(ca.t, err)
	ca.ServerCA = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	both := append([]byte(ca.ServerCA), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})...)
	require.NoError(ca.t, os.WriteFile(filepath.Join(ca.files, "server.pem"), both, 0o600))

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(ca.ServerCA))
	dial := func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		err = ca.inside(func() (err error) {
			conn, err = new(net.Dialer).DialContext(ctx, network, address)
			return err
		})
		return conn, err
	}
	ca.client = &http.Client{Timeout: time.Minute, Transport: &http.Transport{DialContext: dial, TLSClientConfig: &tls.Config{RootCAs: roots}}}
	ca.t.Cleanup(ca.client.CloseIdleConnections)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

func (ca *CA) serveFront(certificate tls.Certificate) {
	quiet := log.New(io.Discard, "", 0)
	handle := func(w http.ResponseWriter, r *http.Request) {
		if handle := ca.intercept.Load(); handle != nil && *handle != nil && (*handle)(w, r) {
			return
		}
		p := ca.running.Load()
		if p == nil {
			panic(http.ErrAbortHandler)
		}
		// Pebble builds its URLs from the Host header, which the proxy preserves.
		rewrite := func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "https", p.api }
		(&httputil.ReverseProxy{Rewrite: rewrite, Transport: ca.client.Transport, ErrorLog: quiet}).ServeHTTP(w, r)
	}
	listener := ca.listen(netip.AddrPortFrom(ca.options.Listen, 0).String())
	server := &http.Server{Handler: http.HandlerFunc(handle), ErrorLog: quiet}
	go server.Serve(tls.NewListener(listener, &tls.Config{Certificates: []tls.Certificate{certificate}}))
	ca.t.Cleanup(func() { _ = server.Close() })
	ca.Directory = "https://" + listener.Addr().String() + "/dir"
}

// launch returns nil if Pebble exits before it serves.
func (ca *CA) launch() *process {
	ca.t.Helper()
	api, management := ca.listen("127.0.0.1:0"), ca.listen("127.0.0.1:0")
	p := &process{api: api.Addr().String(), management: management.Addr().String()}
	server, file := filepath.Join(ca.files, "server.pem"), filepath.Join(ca.files, "pebble.json")
	config, err := json.Marshal(map[string]any{"pebble": map[string]any{
		"listenAddress":                  p.api,
		"managementListenAddress":        p.management,
		"certificate":                    server,
		"privateKey":                     server,
		"httpPort":                       ca.options.HTTPPort,
		"keyAlgorithm":                   "ecdsa",
		"domainBlocklist":                ca.options.Blocked,
		"externalAccountBindingRequired": len(ca.options.Bindings) > 0,
		"externalAccountMACKeys":         ca.options.Bindings,
		"profiles":                       map[string]any{"default": map[string]any{"validityPeriod": int(ca.options.Lifetime.Seconds())}},
	}})
	require.NoError(ca.t, err)
	require.NoError(ca.t, os.WriteFile(file, config, 0o600))
	output, err := os.OpenFile(filepath.Join(ca.files, "log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	require.NoError(ca.t, err)

	ctx, kill := context.WithCancel(context.Background())
	command := exec.CommandContext(ctx, Program(ca.t), "-config", file, "-dnsserver", ca.resolver, "-strict")
	command.Env = []string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "PEBBLE_AUTHZREUSE=0"}
	command.Stdout, command.Stderr = output, output
	_, _ = api.Close(), management.Close()
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		defer output.Close()
		fmt.Fprintln(output, "exit:", ca.inside(func() error {
			defer child.Tie(command)()
			return command.Run()
		}))
	}()
	p.stop = func() { kill(); <-exited }
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		select {
		case <-exited:
			return nil
		case <-time.After(10 * time.Millisecond):
		}
		if _, err := ca.call(p.api, http.MethodGet, "/dir", ""); err != nil {
			continue
		}
		if _, err := ca.call(p.management, http.MethodGet, "/roots/0", ""); err == nil {
			return p
		}
	}
	p.stop()
	return nil
}

func (ca *CA) call(address, method, path, body string) (string, error) {
	request, err := http.NewRequest(method, "https://"+address+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	response, err := ca.client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %s", method, path, response.Status, answer)
	}
	return string(answer), err
}
