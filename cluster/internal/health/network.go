package health

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"net/textproto"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Network reaches the instances of one subnet, and nothing else. An error of class
// cluster.ErrUnavailable means that the network itself is not set up.
type Network interface {
	// DialInstance opens a TCP connection.
	DialInstance(ctx context.Context, address netip.AddrPort) (net.Conn, error)
	// Ping sends ARP requests to a MAC address until it answers for the IPv4 address, or ctx ends.
	Ping(ctx context.Context, address netip.Addr, mac string) error
}

// Target is an instance that is probed over the network.
type Target struct {
	Address netip.Addr
	MAC     string
	// Guest means that the instance answers ARP itself, so silence may be its own fault. For
	// containers and processes the node's kernel answers.
	Guest bool
}

// ARPSettings are those of the ARP probe. It notices a dead node within 17 s. A guest may take any
// time to boot.
var ARPSettings = cluster.Health{
	Interval:    cluster.DefaultHealthInterval,
	Timeout:     cluster.Duration(2 * time.Second),
	Retries:     cluster.DefaultHealthRetries,
	StartPeriod: cluster.Duration(24 * time.Hour),
}

// maxConnections bounds the TCP and HTTP probes that a Prober makes at a time.
const maxConnections = 256

// Prober makes the checks of one subnet.
type Prober struct {
	network Network
	slots   chan struct{}
}

// NewProber returns a prober that uses a network.
func NewProber(network Network) *Prober {
	return &Prober{network: network, slots: make(chan struct{}, maxConnections)}
}

// ARP returns the check that an instance answers ARP.
func (p *Prober) ARP(target Target) Check {
	return func(ctx context.Context) Result {
		ctx, cancel := context.WithTimeout(ctx, time.Duration(ARPSettings.Timeout))
		defer cancel()
		switch err := p.network.Ping(ctx, target.Address, target.MAC); {
		case err == nil:
			return Result{}
		case errors.Is(err, cluster.ErrUnavailable):
			return unknown(err)
		}
		return Result{Outcome: Unreachable, Reason: "it does not answer on the network", Cause: cluster.CauseUnreachable}
	}
}

// Port returns the TCP or HTTP check of h, which has its defaults.
func (p *Prober) Port(target Target, h cluster.Health) Check {
	return func(ctx context.Context) Result {
		result := p.connect(ctx, netip.AddrPortFrom(target.Address, uint16(h.Port)), h)
		if result.Outcome != Unreachable {
			return result
		}
		if !target.Guest {
			if ping := p.ARP(target)(ctx); ping.Outcome != Pass {
				return ping
			}
		}
		result.Outcome = Fail
		return result
	}
}

// connect makes one TCP or HTTP probe. The wait for a slot does not count against the timeout.
func (p *Prober) connect(ctx context.Context, address netip.AddrPort, h cluster.Health) Result {
	select {
	case p.slots <- struct{}{}:
		defer func() { <-p.slots }()
	case <-ctx.Done():
		return unknown(ctx.Err())
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(h.Timeout))
	defer cancel()
	conn, err := p.network.DialInstance(ctx, address)
	switch {
	case errors.Is(err, cluster.ErrUnavailable):
		return unknown(err)
	case errors.Is(err, syscall.ECONNREFUSED):
		return failure("port %d refuses connections", h.Port)
	case err != nil:
		return Result{Outcome: Unreachable, Reason: fmt.Sprintf("port %d does not answer within %s", h.Port, h.Timeout)}
	}
	defer conn.Close()
	if h.Path == "" {
		return Result{}
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	switch status, err := get(conn, request(address, h)); {
	case err != nil && timedOut(ctx):
		return failure("the HTTP request to port %d gets no response within %s", h.Port, h.Timeout)
	case errors.Is(err, errNotHTTP):
		return failure("port %d does not speak plain HTTP", h.Port)
	case err != nil:
		return failure("port %d closes the connection without an HTTP response", h.Port)
	case status < 200 || status > 399:
		return failure("the HTTP request to port %d returns status %d", h.Port, status)
	}
	return Result{}
}

const (
	maxResponse = 16 << 10 // bytes that are read of a response
	drainLimit  = 50 * time.Millisecond
)

var (
	statusLine = lazyregexp.New(`^HTTP/1\.\d +(\d{3})( |$)`)
	errNotHTTP = errors.New("not an HTTP response")
)

// request is the HTTP request of a check. The check's headers replace the default ones.
func request(address netip.AddrPort, h cluster.Health) []byte {
	headers := map[string]string{"Host": address.String(), "User-Agent": "ciao-health", "Accept": "*/*"}
	for name, value := range h.Headers {
		headers[textproto.CanonicalMIMEHeaderKey(name)] = value
	}
	text := fmt.Appendf(nil, "GET %s HTTP/1.1\r\nHost: %s\r\n", h.Path, headers["Host"])
	delete(headers, "Host")
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		text = fmt.Appendf(text, "%s: %s\r\n", name, headers[name])
	}
	return append(text, "Connection: close\r\n\r\n"...)
}

// get sends a request, and returns the status of its final response.
func get(conn net.Conn, request []byte) (status int, err error) {
	if _, err := conn.Write(request); err != nil {
		return 0, err
	}
	response := textproto.NewReader(bufio.NewReader(io.LimitReader(conn, maxResponse)))
	for {
		line, err := response.ReadLine()
		if err != nil {
			return 0, err
		}
		match := statusLine.FindStringSubmatch(line)
		if match == nil {
			return 0, errNotHTTP
		}
		if status, _ = strconv.Atoi(match[1]); status/100 != 1 || status == 101 {
			break
		}
		if _, err := response.ReadMIMEHeader(); err != nil { // of an interim response
			return 0, err
		}
	}
	drain(conn, response.R)
	return status, nil
}

// drain reads the rest of a response. Closing with unread data resets the connection, which many
// servers log as an error.
func drain(conn net.Conn, rest io.Reader) {
	_ = conn.SetReadDeadline(time.Now().Add(drainLimit))
	_, _ = io.Copy(io.Discard, rest)
}

func failure(format string, arguments ...any) Result {
	return Result{Outcome: Fail, Reason: fmt.Sprintf(format, arguments...)}
}

func unknown(err error) Result {
	return Result{Outcome: Unknown, Reason: "its health check cannot be made", Output: err.Error()}
}
