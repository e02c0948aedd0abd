package egress

import (
	"bufio"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"golang.org/x/net/proxy"

	"github.com/ciaocloud/ciao/ccloudvm"
)

const (
	connectLimit = 30 * time.Second
	// Behind a proxy, the host's name server may never answer for public names.
	proxiedLookupLimit  = 3 * time.Second
	repeatedLookupLimit = 100 * time.Millisecond
	maxSilent           = 1024
	// nextAddressDelay is how long a connection attempt runs before the next one starts in
	// parallel.
	nextAddressDelay = 300 * time.Millisecond
)

const notListed = "is not on the egress allow-list"

// A refusal says why the allow-list does not permit a destination.
type refusal struct {
	text   string
	lacked rule
}

func (r refusal) Error() string { return r.text }

// A route is a permitted way to a destination.
type route struct {
	to        rule
	via       *url.URL     // the user's proxy, or nil
	addresses []netip.Addr // empty if only that proxy can resolve the name
	needs     []rule       // what must stay on the allow-list
}

func (r *route) permitted(list ccloudvm.Egress) bool {
	return !slices.ContainsFunc(r.needs, func(need rule) bool { return !listed(list, need) })
}

// route checks a destination against the list, and resolves it.
func (p *Proxy) route(ctx context.Context, list ccloudvm.Egress, scheme string, to rule) (*route, error) {
	r := &route{to: to, needs: []rule{to}}
	if !r.permitted(list) {
		return nil, refusal{notListed, to}
	}
	var err error
	if r.via, err = p.Upstream(&url.URL{Scheme: scheme, Host: to.String()}); err != nil {
		return nil, err
	}
	if to.name == "" {
		r.addresses = []netip.Addr{to.prefix.Addr()}
		return r, nil
	}
	found := p.lookup(ctx, to.name, r.via != nil)
	if len(found) == 0 && r.via == nil {
		return nil, errors.New("the host cannot resolve its name")
	}
	var refused error
	for _, ip := range found {
		if at := addressRule(ip, to.port); isLocal(ip.Unmap()) {
			if !listed(list, at) {
				refused = refusal{fmt.Sprintf("resolves to the local or private address %s, which is not on the egress allow-list", at), at}
				continue
			}
			r.needs = append(r.needs, at)
		}
		r.addresses = append(r.addresses, ip.Unmap())
	}
	if refused != nil && (len(r.addresses) == 0 || r.via != nil) { // a proxy may choose any of them
		return nil, refused
	}
	return r, nil
}

// lookup returns a name's addresses, if any. Behind a proxy, it waits for a silent name server only
// once for each name.
func (p *Proxy) lookup(ctx context.Context, name string, proxied bool) []netip.Addr {
	limit := connectLimit
	if _, silent := p.silent.Load(name); proxied && silent {
		limit = repeatedLookupLimit
	} else if proxied {
		limit = proxiedLookupLimit
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	began := time.Now()
	found, _ := p.Lookup(ctx, "ip", name)
	if time.Since(began) > proxiedLookupLimit/2 && len(found) == 0 && p.timeouts.Add(1) <= maxSilent {
		p.silent.Store(name, true)
	}
	return found
}

// reserved are the non-public ranges that [netip.Addr.IsPrivate] omits (RFC 6890).
var reserved = []netip.Prefix{
	netip.MustParsePrefix("0.0.0.0/8"), netip.MustParsePrefix("100.64.0.0/10"),
	netip.MustParsePrefix("192.0.0.0/24"), netip.MustParsePrefix("198.18.0.0/15"),
}

// isLocal reports whether an address is private, or in a subnet that the host is attached to.
func isLocal(ip netip.Addr) bool {
	if !ip.IsGlobalUnicast() || ip.IsPrivate() || slices.ContainsFunc(reserved, func(p netip.Prefix) bool { return p.Contains(ip) }) {
		return true
	}
	own, err := net.InterfaceAddrs()
	return err != nil || slices.ContainsFunc(own, func(a net.Addr) bool {
		subnet, ok := a.(*net.IPNet)
		return ok && subnet.Contains(ip.AsSlice())
	})
}

// dial connects to the destination.
func (r *route) dial(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectLimit)
	defer cancel()
	switch {
	case r.via == nil:
		return r.dialDirect(ctx)
	case r.via.Scheme == "http":
		return r.dialTunnel(ctx)
	}
	socks, err := proxy.FromURL(r.via, proxy.Direct)
	if err != nil {
		return nil, err
	}
	return socks.(proxy.ContextDialer).DialContext(ctx, "tcp", r.to.String())
}

// dialDirect returns the first connection to any address. The caller must cancel ctx afterwards.
func (r *route) dialDirect(ctx context.Context) (net.Conn, error) {
	connected, failed := make(chan net.Conn), make(chan error, len(r.addresses))
	attempt := func(ip netip.Addr) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", netip.AddrPortFrom(ip, r.to.port).String())
		if err != nil {
			failed <- err
			return
		}
		select {
		case connected <- conn:
		case <-ctx.Done():
			conn.Close()
			failed <- ctx.Err()
		}
	}
	for started, failures := 0, 0; ; started++ {
		if started < len(r.addresses) {
			go attempt(r.addresses[started])
		}
		select {
		case conn := <-connected:
			return conn, nil
		case err := <-failed:
			if failures++; failures == len(r.addresses) {
				return nil, err
			}
		case <-time.After(nextAddressDelay):
		}
	}
}

// dialTunnel sends CONNECT to the user's HTTP proxy.
func (r *route) dialTunnel(ctx context.Context) (_ net.Conn, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(r.via.Hostname(), cmp.Or(r.via.Port(), "80")))
	if err != nil {
		return nil, fmt.Errorf("the host's proxy is unreachable: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer func() {
		if stop(); err != nil {
			conn.Close()
		}
	}()
	header := ""
	if password, _ := r.via.User.Password(); r.via.User != nil {
		header = "Proxy-Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(r.via.User.Username()+":"+password)) + "\r\n"
	}
	if _, err := fmt.Fprintf(conn, "CONNECT %s HTTP/1.1\r\nHost: %[1]s\r\n%s\r\n", r.to, header); err != nil {
		return nil, err
	}
	// Reading ahead would swallow the greeting of a server that speaks first, such as sshd.
	response, err := http.ReadResponse(bufio.NewReader(byteReader{io.LimitReader(conn, maxHeader)}), nil)
	switch {
	case err != nil:
		return nil, errors.New("the host's proxy sent no valid response")
	case response.StatusCode/100 != 2:
		return nil, fmt.Errorf("the host's proxy answered %d %s", response.StatusCode, http.StatusText(response.StatusCode))
	}
	return conn, nil
}

// byteReader reads one byte at a time.
type byteReader struct{ io.Reader }

func (r byteReader) Read(p []byte) (int, error) { return r.Reader.Read(p[:min(1, len(p))]) }
