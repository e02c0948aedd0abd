package outbound

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/cluster/network"
)

const (
	tunnelTimeout = 10 * time.Second
	maxResponse   = 8 << 10
)

// Upstream is the HTTP proxy through which a machine reaches HTTPS servers. Tenants read the
// errors, so these contain neither its URL nor any text that it sends.
type Upstream struct {
	// For returns the proxy for a server, or nil. A nil function means that there is no proxy.
	For func(server *url.URL) (*url.URL, error)
	// Optional is set if the cluster file names no proxy. A direct connection is then the fallback.
	Optional bool
}

// Dial connects to a host. Its errors wrap Terms.Refused or Terms.Unreachable.
func (d Dialer) Dial(ctx context.Context, host string) (net.Conn, error) {
	upstream := d.Network.Upstream
	if upstream.For == nil || d.Direct {
		return d.direct(ctx, host)
	}
	via, err := upstream.For(&url.URL{Scheme: "https", Host: d.withPort(host)})
	if err != nil || via == nil {
		server, err := d.direct(ctx, host)
		if upstream.Optional && errors.Is(err, d.Terms.Unreachable) { // `ciao join` does not copy network.proxy
			err = fmt.Errorf("%w; behind a proxy, an operator must set network.proxy in the cluster file of every machine", err)
		}
		return server, err
	}
	server, err := d.through(ctx, via, host)
	if err != nil && upstream.Optional {
		if server, err := d.direct(ctx, host); err == nil {
			return server, nil
		}
	}
	return server, err
}

func (d Dialer) withPort(host string) string {
	return net.JoinHostPort(host, strconv.Itoa(int(d.Port)))
}

// through connects through an upstream proxy. For an untrusted host it requests the checked IP
// address, because the proxy might resolve the name differently.
func (d Dialer) through(ctx context.Context, via *url.URL, host string) (server net.Conn, err error) {
	proxies, err := d.Network.lookup(ctx, via.Hostname())
	if err != nil || len(proxies) == 0 {
		return nil, d.unusable("its name does not resolve")
	}
	if d.Trusted {
		return d.tunnel(ctx, via, proxies, host)
	}
	found, err := d.Network.lookup(ctx, host)
	if err != nil || len(found) == 0 {
		return nil, fmt.Errorf("%w: the %s cannot resolve %s; check the address, or ask an operator to create the %s, so that the %[2]s's proxy resolves it",
			d.Terms.Unreachable, d.Terms.Machine, d.Terms.host(host), d.Terms.Noun)
	}
	permitted, err := d.permitted(host, found, slices.Concat(d.Machines, proxies))
	if err != nil {
		return nil, err
	}
	// network.allowed opens the node's private networks, which may not be those of the proxy.
	if permitted = outside(permitted, network.PrivateRanges(nil)); len(permitted) == 0 {
		return d.direct(ctx, host)
	}
	for _, ip := range alternate(permitted) {
		if server, err = d.tunnel(ctx, via, proxies, ip.String()); err == nil {
			break
		}
	}
	return server, err
}

// tunnel dials one of the proxy's addresses, and requests a connection to host.
func (d Dialer) tunnel(ctx context.Context, via *url.URL, proxies []netip.Addr, host string) (net.Conn, error) {
	usual, known := map[string]string{"http": "80", "https": "443"}[via.Scheme]
	port, err := strconv.ParseUint(cmp.Or(via.Port(), usual), 10, 16)
	if err != nil || !known {
		return nil, d.unusable("its URL is not that of an HTTP proxy")
	}
	conn, err := d.Network.dialAny(ctx, proxies, uint16(port))
	if err != nil {
		return nil, d.unusable(reason(err))
	}
	if via.Scheme == "https" {
		conn = tls.Client(conn, &tls.Config{ServerName: via.Hostname()})
	}
	status, err := requestTunnel(ctx, conn, via.User, d.withPort(host))
	if err == nil && status/100 == 2 {
		return conn, nil
	}
	conn.Close()
	class, remedy := d.Terms.Unreachable, "check the "+d.Terms.Noun+"'s address, and that the server runs"
	switch {
	case err != nil:
		return nil, d.unusable(reason(err))
	case status == http.StatusProxyAuthRequired:
		class, remedy = d.Terms.Refused, "an operator must check the user and password in network.proxy"
	case status == http.StatusForbidden && d.Trusted:
		class, remedy = d.Terms.Refused, "allow the server in the proxy, or add it to network.no_proxy"
	case status == http.StatusForbidden:
		class, remedy = d.Terms.Refused, "if the proxy allows servers only by name, an operator must create the "+d.Terms.Noun
	}
	return nil, fmt.Errorf("%w: the %s's proxy answers %d %s; %s", class, d.Terms.Machine, status, http.StatusText(status), remedy)
}

// requestTunnel sends CONNECT. Nothing follows the response, because a TLS client speaks first.
func requestTunnel(ctx context.Context, conn net.Conn, user *url.Userinfo, server string) (status int, err error) {
	ctx, cancel := context.WithTimeout(ctx, tunnelTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	request := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: server}, Host: server, Header: http.Header{}}
	if password, _ := user.Password(); user != nil {
		request.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)))
	}
	if err := request.Write(conn); err != nil {
		return 0, err
	}
	response, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxResponse)), request)
	if err != nil {
		return 0, err
	}
	return response.StatusCode, nil
}

func (d Dialer) unusable(why string) error {
	return fmt.Errorf("%w: the %s cannot use its proxy: %s; an operator must check network.proxy in its cluster file", d.Terms.Unreachable, d.Terms.Machine, why)
}
