package ingress

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httputil"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/net/http/httpguts"
)

// maxUnanswered limits the attempts that reach a live backend and get no response, because the
// request itself may be crashing the backends.
const maxUnanswered = 3

const bufferSize = 32 << 10

var buffers = sync.Pool{New: func() any { return new([bufferSize]byte) }}

// bufferPool is an httputil.BufferPool.
type bufferPool struct{}

func (bufferPool) Get() []byte  { return buffers.Get().(*[bufferSize]byte)[:] }
func (bufferPool) Put(b []byte) { buffers.Put((*[bufferSize]byte)(b[:bufferSize])) }

// forward passes the request to an instance of its route, and the response to the client.
func (x *exchange) forward() (failure error) {
	p, r := x.proxy, x.request
	if x.route.clients != nil {
		release := x.route.clients.Take(x.client.address)
		if release == nil {
			return errTooMany
		}
		defer release()
	}
	admitted, scarce := p.admit(x)
	if !admitted {
		return errTooMany
	}
	if !scarce {
		x.patience = p.limits.patience
	}
	conn := x.conn()
	conn.patience.Store(int64(x.patience))
	p.clients.use(conn)
	defer p.clients.unuse(conn)
	if err := x.authenticate(); err != nil {
		return err
	}

	if r.ContentLength != 0 {
		// Otherwise an HTTP/1 server discards the body when the response begins. It cannot fail.
		_ = http.NewResponseController(x.ResponseWriter).EnableFullDuplex()
		patience, perByte := x.patience, x.patience
		if scarce {
			patience, perByte = p.limits.lag, scarcePerByte
		}
		if x.route.H2C && r.ProtoMajor == 2 && r.ContentLength < 0 {
			patience = 0 // a gRPC stream may stay idle, like a WebSocket
		}
		x.upload = newUpload(r.Body, patience, perByte)
	}
	reverse := httputil.ReverseProxy{
		Rewrite:      x.rewrite,
		Transport:    x,
		BufferPool:   bufferPool{},
		ErrorLog:     p.server.ErrorLog,
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) { failure = err },
	}
	reverse.ServeHTTP(x, r)
	return failure
}

func (x *exchange) rewrite(r *httputil.ProxyRequest) {
	r.Out.URL = x.target.url()
	r.Out.Host = x.name + x.port
	r.Out.Trailer = nil
	if !upgrades(r.Out.Header) {
		delete(r.Out.Header, "Upgrade")
		delete(r.Out.Header, "Connection")
	}
	x.client.setForwarded(r.Out.Header, r.In.Header, r.Out.Host)
	dropHeaders(r.Out.Header, x.route.service.reserved)
	maps.Copy(r.Out.Header, x.approved)
	if prefix := x.route.stripped(); prefix != "" {
		r.Out.URL = x.target.without(prefix).url()
		r.Out.Header.Set("X-Forwarded-Prefix", escapeInvalid(prefix))
	}
}

// stripped returns the prefix that the route removes from paths.
func (r *route) stripped() string {
	if r.rules.StripPrefix {
		return r.Path
	}
	return ""
}

// upgrades reports whether a message switches to one protocol, other than HTTP itself or TLS. After
// an upgrade to those, the client could ask the instance for any path.
func upgrades(h http.Header) bool {
	if len(h["Upgrade"]) != 1 {
		return false
	}
	name, version, _ := strings.Cut(strings.ToLower(h["Upgrade"][0]), "/")
	return httpguts.ValidHeaderFieldName(name) && !strings.ContainsAny(version, ", \t") &&
		!strings.HasPrefix(name, "h2") && name != "http" && name != "tls"
}

// RoundTrip sends the request to one backend after another, for as long as that is safe.
func (x *exchange) RoundTrip(out *http.Request) (*http.Response, error) {
	s := search{failure: errUnavailable.because("no instance is ready")}
	for unanswered := 0; ; {
		if err := x.acquire(&s); err != nil {
			return nil, err
		}
		b := x.backend
		response, sent, err := x.attempt(out)
		if err == nil {
			return x.accept(out, response)
		}
		x.release()
		if err := x.clientFailure(); err != nil {
			return nil, err
		}
		if !sent {
			s.failure = errUnavailable.because(describeUnsent(err, x.route.TargetOf(b.Backend).Port))
		} else if strings.Contains(err.Error(), "server response headers exceeded") { // net/http has no value for it
			return nil, errNoResponse.because(fmt.Sprintf("the response's headers exceed %d KiB", maxResponseHeader>>10))
		} else if b.dead() {
			s.failure = errNoResponse.because("the instance became unreachable")
		} else {
			s.failure = errNoResponse.because("the instance closed the connection, or does not speak the route's protocol")
			unanswered++
		}
		if sent && (x.upload != nil || !idempotent(out.Method)) || unanswered == maxUnanswered || x.upload != nil && !x.upload.repeatable() {
			return nil, s.failure
		}
		if s.expired(x.proxy.limits.wait) {
			return nil, s.failure
		}
		s.tried = append(s.tried, b)
	}
}

// search is a request's retry state.
type search struct {
	tried    []*backend // since the last pause
	deadline time.Time
	failure  refusal // the response if it ends now
}

// expired starts the clock at its first call, so that a long poll may fail late and still be
// retried.
func (s *search) expired(wait time.Duration) bool {
	if s.deadline.IsZero() {
		s.deadline = time.Now().Add(wait)
	}
	return !time.Now().Before(s.deadline)
}

// acquire waits for a backend, and counts the request as open there.
func (x *exchange) acquire(s *search) error {
	p := x.proxy
	for {
		token := x.affinity()
		p.mu.Lock()
		if p.table.Load() != x.table {
			p.mu.Unlock()
			if !x.reroute() {
				return errUnavailable.because("the route changed while the request waited")
			}
			continue
		}
		b, wake := x.route.service.choose(s.tried, token), p.wake
		if b != nil {
			b.open++
		}
		p.mu.Unlock()
		if b != nil {
			x.backend, x.instance = b, b.Name
			return nil
		}

		if s.expired(p.limits.wait) {
			return s.failure
		}
		pause := time.Until(s.deadline)
		if len(s.tried) > 0 {
			pause = min(pause, p.limits.pause)
		}
		select {
		case <-wake:
		case <-time.After(pause):
		case <-x.request.Context().Done():
			x.awaited = s.failure
			return errClientGone.because(errClientGone.text + " while it waited: " + s.failure.detail)
		}
		s.tried = nil // also after a wake-up, or frequent updates could prevent every retry
	}
}

// release stops counting the request as open at its backend.
func (x *exchange) release() {
	p, b := x.proxy, x.backend
	if b == nil {
		return
	}
	x.backend = nil
	p.mu.Lock()
	defer p.mu.Unlock()
	if b.open--; b.open == 0 && p.retired[b] {
		delete(p.retired, b)
		p.notify()
	}
}

// attempt sends the request to x.backend. After an error, sent says whether any of it may have
// arrived.
func (x *exchange) attempt(out *http.Request) (response *http.Response, sent bool, err error) {
	x.attempts++
	target := x.route.TargetOf(x.backend.Backend)
	h2c := target.H2C && !upgrades(out.Header)
	watch := sendWatch{h2c: h2c}
	ctx := context.WithValue(watch.trace(out.Context()), requestKey{}, x.request.Context())
	out = out.WithContext(ctx) // copies, because an earlier attempt's transport may still read its request
	out.URL = new(*out.URL)
	out.URL.Host = "backend:" + strconv.Itoa(int(target.Port))
	if x.upload != nil {
		if out.Body, err = x.upload.open(); err != nil {
			return nil, true, err
		}
		if h2c {
			out.GetBody = x.upload.open // for streams that the server refuses unprocessed
		}
	}
	response, err = x.backend.transport(h2c).RoundTrip(out)
	return response, err != nil && watch.sent(), err
}

// accept prepares for the body of a response.
func (x *exchange) accept(out *http.Request, response *http.Response) (*http.Response, error) {
	x.keepAffinity(response.Header)
	if response.StatusCode != http.StatusSwitchingProtocols && response.StatusCode >= http.StatusOK {
		if x.length = response.ContentLength; x.length > 0 {
			x.starved = time.Now()
		}
		x.beginCompression(response)
		return response, nil
	}
	conn, switched := response.Body.(io.ReadWriteCloser)
	agreed := upgrades(out.Header) && upgrades(response.Header) && strings.EqualFold(out.Header.Get("Upgrade"), response.Header.Get("Upgrade"))
	if !switched || !agreed || x.unreadBody() {
		_ = response.Body.Close() // nothing was wanted from it
		return nil, errNoResponse.because(fmt.Sprintf("the instance sent an unexpected status %d", response.StatusCode))
	}
	x.release() // a drain does not wait for WebSockets
	x.status = response.StatusCode
	response.Body = tunnel{conn, &x.bytes}
	return response, nil
}

// clientFailure returns an error if an attempt failed because of the client.
func (x *exchange) clientFailure() error {
	switch {
	case x.request.Context().Err() != nil:
		return errClientGone
	case x.upload != nil:
		return x.upload.failure()
	}
	return nil
}

// idempotent follows RFC 9110, section 9.2.2.
func idempotent(method string) bool {
	return slices.Contains([]string{http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace, http.MethodPut, http.MethodDelete}, method)
}

// describeUnsent explains a failed connection to the tenant. The error's own text may name the
// node's links.
func describeUnsent(err error, port uint16) string {
	if errors.Is(err, syscall.ECONNREFUSED) {
		return fmt.Sprintf("the instance does not listen on port %d", port)
	}
	return fmt.Sprintf("the instance could not be reached on port %d", port)
}

// tunnel is the instance's end of a WebSocket or another upgrade. It hides CloseWrite and io.EOF
// from ReverseProxy, which would keep a half-closed connection, and its tenant's slot, for ever.
type tunnel struct {
	io.ReadWriteCloser
	bytes *atomic.Int64
}

func (t tunnel) Read(p []byte) (int, error) {
	n, err := t.ReadWriteCloser.Read(p)
	t.bytes.Add(int64(n))
	if err == io.EOF {
		err = io.ErrClosedPipe
	}
	return n, err
}
