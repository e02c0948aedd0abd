package egress

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
)

// An interception serves a connection to a host that has secrets. It terminates the guest's TLS,
// and relays the requests over a verified connection of its own.
type interception struct {
	*Proxy
	route   *route
	secrets []Secret
	name    string // that the server's certificate must have
	relay   *httputil.ReverseProxy
}

// serve is [Proxy.connect] for such a host.
func (i *interception) serve(ctx context.Context, host string, accept func() (net.Conn, error)) error {
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	certificate, err := i.Authority.issue(host)
	for _, s := range i.secrets {
		if s.Value == "" {
			err = fmt.Errorf("the host's variable %s was not set when the VM started; export it, and run `ccloudvm restart`", s.Name)
		}
	}
	if err != nil {
		return err
	}
	client, err := accept()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	transport := &http.Transport{
		DialContext:     func(context.Context, string, string) (net.Conn, error) { return i.route.dial(ctx) },
		TLSClientConfig: &tls.Config{ServerName: i.name, RootCAs: i.Roots}, TLSHandshakeTimeout: connectLimit, DisableCompression: true,
	}
	defer transport.CloseIdleConnections()
	i.relay = &httputil.ReverseProxy{
		Transport: transport, ErrorLog: discard, FlushInterval: -1, Rewrite: i.rewrite,
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) { i.fail(w, i.route.to, err) },
	}
	serveTLS(ctx, client, &tls.Config{
		NextProtos: []string{"http/1.1"},
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if hello.ServerName != "" && !strings.EqualFold(hello.ServerName, host) {
				i.Log.add(fmt.Sprintf("%s was asked for under another TLS name", i.route.to))
				return nil, fmt.Errorf("the TLS name is not %s", host)
			}
			return certificate, nil
		},
	}, i)
	return nil
}

func (i *interception) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	asked := url.URL{Host: req.Host}
	switch to, valid := parseDestination(net.JoinHostPort(asked.Hostname(), cmp.Or(asked.Port(), "443"))); {
	case !valid || to != i.route.to: // another site at the same address would get the secret
		i.fail(w, i.route.to, refusal{text: "was sent a request for another host"})
	case strings.EqualFold(req.Method, http.MethodTrace) || req.Method == http.MethodConnect:
		i.fail(w, i.route.to, refusal{text: "has a secret, so it gets no TRACE or CONNECT"})
	default:
		_ = http.NewResponseController(w).EnableFullDuplex() // HTTP/1.1 supports it
		i.relay.ServeHTTP(w, req)
	}
}

func (i *interception) rewrite(r *httputil.ProxyRequest) {
	r.Out.URL.Scheme, r.Out.URL.Host, r.Out.URL.RawQuery = "https", i.route.to.String(), r.In.URL.RawQuery
	for _, s := range i.secrets {
		s.reveal(r.Out.Header)
	}
}
