package health

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	connectTimeout = 3 * time.Second
	// responseTimeout is long, because a development server may compile at its first request.
	responseTimeout = time.Minute
	slowResponse    = 10 * time.Second
	slowestRetry    = 5 * time.Second
)

// http2Preface begins a connection with prior knowledge, with an empty SETTINGS frame.
const http2Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"

// Routed returns the check that a port answers as the ingress needs it to: with any HTTP response,
// or for h2c with a SETTINGS frame. An accepted connection proves nothing, because the kernel also
// accepts those of a program that hangs.
func (p *Prober) Routed(target Target, port int, host string, h2c bool) Check {
	request, protocol := "HEAD / HTTP/1.1\r\nHost: "+host+"\r\nUser-Agent: ciao-health\r\nConnection: close\r\n\r\n", "plain HTTP"
	if h2c {
		request, protocol = http2Preface, "HTTP/2 without TLS"
	}
	return func(ctx context.Context) Result {
		dialing, cancel := context.WithTimeout(ctx, connectTimeout)
		defer cancel()
		conn, err := p.network.DialInstance(dialing, netip.AddrPortFrom(target.Address, uint16(port)))
		switch {
		case errors.Is(err, cluster.ErrUnavailable):
			return unknown(err)
		case errors.Is(err, syscall.ECONNREFUSED):
			return failure("port %d refuses connections from outside the instance", port)
		case err != nil:
			return Result{Outcome: Unreachable, Reason: fmt.Sprintf("port %d cannot be reached from outside the instance", port)}
		}
		defer conn.Close()
		ctx, cancel = context.WithTimeout(ctx, responseTimeout)
		defer cancel()
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		var start [5]byte
		if _, err = io.WriteString(conn, request); err == nil {
			_, err = io.ReadFull(conn, start[:])
		}
		switch {
		case err != nil && timedOut(ctx):
			return silence(port)
		case err != nil, h2c && start[3] != 4, !h2c && string(start[:]) != "HTTP/":
			return failure("port %d does not speak %s", port, protocol)
		}
		drain(conn, io.LimitReader(conn, maxResponse))
		return Result{}
	}
}

func silence(port int) Result {
	return failure("port %d accepts connections, but sends no response", port)
}

// UntilAnswered repeats the check of a routed port until it passes or ctx ends, and reports each
// result. It also reports a slow response meanwhile, so that an earlier reason does not stand.
func UntilAnswered(ctx context.Context, check Check, port int, report func(Result)) {
	for began := time.Now(); ; {
		ended := make(chan Result, 1)
		go func() { ended <- check(ctx) }()
		var result Result
		select {
		case result = <-ended:
		case <-time.After(slowResponse):
			report(silence(port))
			result = <-ended
		}
		if ctx.Err() != nil {
			return
		}
		report(result)
		if result.Outcome == Pass || wait.Sleep(ctx, min(max(time.Since(began)/10, firstPeriod), slowestRetry)) != nil {
			return
		}
	}
}
