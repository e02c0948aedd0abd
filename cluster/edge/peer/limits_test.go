package peer

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/httplimit"
)

// otherSourceIsServed checks that one source's excess is not charged to another.
func (p pair) otherSourceIsServed(t *testing.T) {
	t.Helper()
	p.client.Dial = p.network.Dialer(otherAddress)
	if _, err := p.open(t).Offer(t.Context()); err != nil {
		t.Errorf("another source: %v", err)
	}
}

func TestConnectionsAreBoundedInNumberTimeAndRate(t *testing.T) {
	withPair(t, accepting, func(t *testing.T, p pair) {
		dial := func() net.Conn {
			return must(p.client.Dial(t.Context(), netip.AddrPortFrom(serverAddress, edgeapi.Port)))
		}
		var open atomic.Int32
		for range p.server.limits.connections.Each + 10 {
			conn := dial()
			open.Add(1)
			go func() {
				defer conn.Close()
				_, _ = io.Copy(io.Discard, conn)
				open.Add(-1)
			}()
		}
		synctest.Wait()
		if got, want := int(open.Load()), p.server.limits.connections.Each; got != want {
			t.Errorf("%d silent connections are open, want %d", got, want)
		}
		p.otherSourceIsServed(t)
		time.Sleep(headerTimeout + time.Second)
		if open.Load() != 0 {
			t.Errorf("%d silent connections outlived the deadline", open.Load())
		}

		for range p.server.limits.handshakes.burst {
			dial().Close()
			synctest.Wait()
		}
		if _, err := p.client.Open(t.Context(), p.to); err == nil {
			t.Error("a handshake beyond the rate succeeded")
		}
		p.otherSourceIsServed(t)
		time.Sleep(time.Second)
		p.open(t)
	})
}

func TestRequestsAreBoundedInSizeAndRate(t *testing.T) {
	var served atomic.Int32
	withPair(t, func(context.Context, string, string) error { served.Add(1); return nil }, func(t *testing.T, p pair) {
		padded := func(bytes int) any {
			return map[string]any{"placement": placement, "padding": strings.Repeat("x", bytes)}
		}
		for path, limit := range map[string]int{placePath: edgeapi.MaxMessage, swapPath: smallMessage, joinPath: smallMessage} {
			if _, err := Call[none](t.Context(), p.open(t), path, padded(limit), smallMessage); err == nil || !strings.Contains(err.Error(), "413") {
				t.Errorf("%s: %v", path, err)
			}
		}

		const tokens = 11 // of each request below
		p.server.limits.requests.allow(clientAddress, p.server.limits.requests.burst-2*tokens)
		conn := p.open(t)
		for i, want := range []error{nil, nil, ErrBusy} {
			if _, err := Call[placeAnswer](t.Context(), conn, placePath, padded((tokens-1)*bytesPerRequest), smallMessage); !errors.Is(err, want) {
				t.Errorf("request %d: %v, want %v", i+1, err, want)
			}
		}
		if served.Load() != 2 {
			t.Errorf("the host saw %d requests, want 2", served.Load())
		}
		p.otherSourceIsServed(t)
	})
}

func TestHeldRequestsAreBounded(t *testing.T) {
	large := placement
	large.Containers = []edgeapi.Container{{Name: "web", Image: "nginx", Args: []string{strings.Repeat("x", smallMessage)}}}
	for name, c := range map[string]struct {
		counter func(*limits) *httplimit.Counter
		request func(context.Context, *Conn) error
	}{
		"large bodies": {func(l *limits) *httplimit.Counter { return &l.largeBodies }, func(ctx context.Context, conn *Conn) error {
			return conn.Place(ctx, "", large)
		}},
		"logs": {func(l *limits) *httplimit.Counter { return &l.streams }, func(ctx context.Context, conn *Conn) error {
			return conn.Logs(ctx, "", placementID, "web", edgeapi.LogOptions{}, io.Discard)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, func(ctx context.Context, _, _ string) error { <-ctx.Done(); return ctx.Err() }, func(t *testing.T, p pair) {
				c.counter(p.server.limits).Each = 1
				for range 2 { // the slot is free again after a host that never answers
					held, conn := make(chan error), p.open(t)
					go func() { held <- c.request(t.Context(), conn) }()
					synctest.Wait()
					if err := c.request(t.Context(), p.open(t)); !errors.Is(err, ErrBusy) {
						t.Errorf("the second request: %v", err)
					}
					if err := <-held; err == nil || errors.Is(err, ErrBusy) {
						t.Errorf("the first request: %v", err)
					}
					synctest.Wait()
				}
			})
		})
	}
}

func TestRatesForgetSources(t *testing.T) {
	r := rates{perSecond: 1, burst: 1}
	for source, n := clientAddress, 0; n <= maxSources; source, n = source.Next(), n+1 {
		r.allow(source, 1)
	}
	if len(r.buckets) > maxSources {
		t.Errorf("%d buckets", len(r.buckets))
	}
}
