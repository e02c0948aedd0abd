// Package proxy is restic's only network access from its sandbox. It connects only to the server of
// one repository, by the rules of package outbound. Start reading at [Proxy].
package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/outbound"
	"github.com/ciaocloud/ciao/cluster/internal/repoaddress"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Reasons why a connection is not made.
var (
	ErrRefused     = fmt.Errorf("%w: the repository's address is refused", cluster.ErrInvalid)
	ErrUnreachable = fmt.Errorf("%w: the S3 server cannot be reached", cluster.ErrUnavailable)
)

const (
	maxConnections = 64 // restic uses about five
	maxRequest     = 8 << 10
	requestTimeout = time.Minute
)

// Proxy serves one run of restic.
type Proxy struct {
	Network  outbound.Network
	Address  repoaddress.Address
	Trusted  bool
	Machines []netip.Addr
	// Failed receives ErrRefused or ErrUnreachable for each failed connection, before restic sees
	// the connection close.
	Failed func(error)

	bytes, open atomic.Int64
}

// Traffic returns the bytes that have passed in both directions, and the number of open
// connections.
func (p *Proxy) Traffic() (bytes, open int64) { return p.bytes.Load(), p.open.Load() }

// Serve returns when the listener is closed, and has then closed all connections.
func (p *Proxy) Serve(listener net.Listener) {
	var serving sync.WaitGroup
	defer serving.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		if p.open.Add(1) > maxConnections {
			p.open.Add(-1)
			client.Close()
			continue
		}
		serving.Go(func() {
			defer p.open.Add(-1)
			defer client.Close()
			defer context.AfterFunc(ctx, func() { client.Close() })()
			if err := p.serve(ctx, client); err != nil && ctx.Err() == nil {
				p.Failed(err)
			}
		})
	}
}

// serve handles one connection. Go sends CONNECT only for HTTPS to another host. Other connections,
// which only operators can ask for, are relayed unchanged, so the server must accept the absolute
// URLs that clients send to a proxy (RFC 9112, section 3.2.2).
func (p *Proxy) serve(ctx context.Context, client net.Conn) error {
	host, tunnel := p.Address.Host, !p.Address.Plain && !p.Address.Loopback()
	if tunnel {
		_ = client.SetReadDeadline(time.Now().Add(requestTimeout)) // fails only if the read does too
		request, err := http.ReadRequest(bufio.NewReader(io.LimitReader(client, maxRequest)))
		if err != nil {
			return nil // restic has hung up
		}
		_ = client.SetReadDeadline(time.Time{})
		host = strings.ToLower(request.URL.Hostname())
		if request.Method != http.MethodConnect || request.URL.Port() != strconv.Itoa(int(p.Address.Port)) || !p.serves(host) {
			return fmt.Errorf("%w: %s redirects to another server; use that server's address", ErrRefused, p.Address.Host)
		}
	}
	server, err := p.connect(ctx, host)
	if err != nil {
		return err
	}
	if tunnel {
		fmt.Fprint(client, "HTTP/1.1 200 OK\r\n\r\n")
	}
	hangUp := func() { client.Close(); server.Close() }
	defer context.AfterFunc(ctx, hangUp)()
	var relaying sync.WaitGroup
	relaying.Go(func() { p.relay(server, client); hangUp() })
	p.relay(client, server)
	hangUp()
	relaying.Wait()
	return nil
}

// connect connects to a host of the repository.
func (p *Proxy) connect(ctx context.Context, host string) (net.Conn, error) {
	return outbound.Dialer{
		Network: p.Network, Port: p.Address.Port, Direct: p.Address.Plain || p.Address.Loopback(), Trusted: p.Trusted, Machines: p.Machines,
		Terms: outbound.Terms{Refused: ErrRefused, Unreachable: ErrUnreachable, Machine: "node", Noun: "repository"},
	}.Dial(ctx, host)
}

func (p *Proxy) relay(to, from net.Conn) {
	for buffer := make([]byte, 64<<10); ; {
		n, err := from.Read(buffer)
		if _, failed := to.Write(buffer[:n]); err != nil || failed != nil {
			return
		}
		p.bytes.Add(int64(n))
	}
}

// amazon matches the endpoints of Amazon S3, but not the names of buckets there.
var amazon = lazyregexp.New(`^s3(-external-1|(-fips)?(\.dualstack)?([.-][a-z]{2,4}(-[a-z]+)+-[0-9]+)?)\.amazonaws\.com(\.cn)?$`)

// serves reports whether restic needs a host for the repository. With some providers it prefixes
// the host name with the bucket, and with Amazon it switches to the endpoint of the bucket's
// region.
func (p *Proxy) serves(host string) bool {
	endpoint := strings.TrimPrefix(host, strings.ToLower(p.Address.Bucket)+".")
	if host == p.Address.Host || endpoint == p.Address.Host {
		return true
	}
	return amazon.MatchString(p.Address.Host) && (amazon.MatchString(host) || amazon.MatchString(endpoint))
}
