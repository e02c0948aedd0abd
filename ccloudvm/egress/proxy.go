package egress

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/duplex"
)

// Proxy serves one guest.
type Proxy struct {
	// List returns the allow-list, and a channel that is closed when it may have changed.
	List func() (ccloudvm.Egress, <-chan struct{})
	// Upstream returns the user's proxy for a URL, or nil. The guest sees its errors.
	Upstream func(*url.URL) (*url.URL, error)
	// Lookup is [net.Resolver.LookupNetIP].
	Lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)
	Log    *Log
	Names  *Names
	// Remedy, if set, says how to add an entry to the list.
	Remedy func(entry string) string

	Secrets   []Secret
	Authority *Authority     // for the hosts of Secrets
	Roots     *x509.CertPool // that verify those hosts; nil is the system's

	silent   sync.Map // names whose lookup timed out
	timeouts atomic.Int64
}

func (p *Proxy) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	scheme := req.URL.Scheme
	if req.Method == http.MethodConnect {
		scheme = "https"
	}
	port, known := map[string]string{"http": "80", "https": "443"}[scheme]
	to, valid := parseDestination(net.JoinHostPort(req.URL.Hostname(), cmp.Or(req.URL.Port(), port)))
	// The user's proxy could answer TRACE with the password that it was sent.
	if !known || !valid || req.Method == http.MethodTrace {
		http.Error(w, "ccloudvm: the egress proxy serves only CONNECT, and http and https URLs", http.StatusBadRequest)
		return
	}
	err := p.withRoute(req.Context(), scheme, to, func(ctx context.Context, r *route) error {
		if req.Method == http.MethodConnect {
			return p.connect(ctx, r, req.URL.Hostname(), func() (net.Conn, error) { return hijack(w) })
		}
		p.forward(w, req.WithContext(ctx), r)
		return nil
	})
	if err != nil {
		p.fail(w, to, err)
	}
}

// withRoute calls use if the list permits a destination. The context that use gets ends when the
// destination leaves the list. All of a guest's traffic passes through here.
func (p *Proxy) withRoute(ctx context.Context, scheme string, to rule, use func(context.Context, *route) error) error {
	list, changed := p.List()
	r, err := p.route(ctx, list, scheme, to)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		for r.permitted(list) {
			select {
			case <-ctx.Done():
				return
			case <-changed:
				list, changed = p.List()
			}
		}
	}()
	return use(ctx, r)
}

// connect relays the connection that accept returns, until it ends. host is the destination as the
// guest has named it. An error means that accept was not called.
func (p *Proxy) connect(ctx context.Context, r *route, host string, accept func() (net.Conn, error)) error {
	if secrets, name := p.secretsFor(r.to); len(secrets) > 0 {
		return (&interception{Proxy: p, route: r, secrets: secrets, name: name}).serve(ctx, host, accept)
	}
	server, err := r.dial(ctx)
	if err != nil {
		return err
	}
	defer server.Close()
	if client, err := accept(); err == nil {
		duplex.Join(ctx, client, server)
	}
	return nil
}

// explain says why a destination was not reached.
func (p *Proxy) explain(to string, err error) string {
	refused, is := errors.AsType[refusal](err)
	switch {
	case !is:
		return fmt.Sprintf("%s is allowed, but unreachable: %v", to, err)
	case p.Remedy == nil || refused.lacked == rule{}:
		return fmt.Sprintf("%s %v", to, err)
	}
	return fmt.Sprintf("%s %v; %s", to, err, p.Remedy(refused.lacked.entry()))
}

// fail logs why a request has failed, and tells the guest.
func (p *Proxy) fail(w http.ResponseWriter, to rule, err error) {
	status, text := http.StatusBadGateway, p.explain(to.String(), err)
	if _, refused := errors.AsType[refusal](err); refused {
		status = http.StatusForbidden
	}
	if !errors.Is(err, context.Canceled) {
		p.Log.add(text)
	}
	http.Error(w, "ccloudvm: "+text, status)
}

// forward relays one request. It reuses no connection, because each belongs to one checked route.
func (p *Proxy) forward(w http.ResponseWriter, req *http.Request, r *route) {
	transport := &http.Transport{DisableKeepAlives: true, DisableCompression: true, TLSHandshakeTimeout: connectLimit}
	if r.via != nil { // most proxies refuse CONNECT to port 80
		transport.Proxy, transport.DialContext = http.ProxyURL(r.via), (&net.Dialer{Timeout: connectLimit}).DialContext
	} else {
		transport.DialContext = func(context.Context, string, string) (net.Conn, error) { return r.dial(req.Context()) }
	}
	relay := &httputil.ReverseProxy{
		Transport: transport, ErrorLog: discard, FlushInterval: -1,
		Rewrite:      func(r *httputil.ProxyRequest) { r.Out.URL.RawQuery = r.In.URL.RawQuery },
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) { p.fail(w, r.to, err) },
	}
	if r.via != nil && r.via.User != nil {
		relay.ModifyResponse = dropErrorPage
	}
	relay.ServeHTTP(w, req)
}

// dropErrorPage removes the body of an HTML error. It may come from the user's proxy, and quote the
// request with that proxy's password.
func dropErrorPage(response *http.Response) error {
	if response.StatusCode >= 400 && strings.HasPrefix(response.Header.Get("Content-Type"), "text/html") {
		response.Body.Close()
		response.Body = http.NoBody
		response.Header.Set("Content-Length", "0")
		response.Header.Del("Content-Encoding")
	}
	return nil
}
