package ingress

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/gzip"
	"golang.org/x/net/http/httpguts"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/httplimit"
)

const challengePath = "/.well-known/acme-challenge"

// statusClientGone is nginx's status for a request whose client left. It is only recorded.
const statusClientGone = 499

// refusal is a response of the proxy itself. Its text is public, so it must not reveal internals.
type refusal struct {
	status int
	text   string
	detail string // for the tenant's request log, in place of text
}

func (r refusal) Error() string { return r.text }

func (r refusal) reason() string { return cmp.Or(r.detail, r.text) }

func (r refusal) because(detail string) refusal {
	r.detail = detail
	return r
}

var (
	errMalformed     = refusal{status: http.StatusBadRequest, text: "the request is malformed"}
	errForbidden     = refusal{status: http.StatusForbidden, text: "your address may not use this path"}
	errNotFound      = refusal{status: http.StatusNotFound, text: "nothing is served at this host and path"}
	errConnect       = refusal{status: http.StatusMethodNotAllowed, text: "CONNECT is not supported"}
	errStalled       = refusal{status: http.StatusRequestTimeout, text: "the request's body arrived too slowly"}
	errMisdirected   = refusal{status: http.StatusMisdirectedRequest, text: "this host is not served over HTTPS"}
	errClientGone    = refusal{status: statusClientGone, text: "the client closed the request"}
	errNoResponse    = refusal{status: http.StatusBadGateway, text: "the service sent no valid response"}
	errUnavailable   = refusal{status: http.StatusServiceUnavailable, text: "the service is not available; try again later"}
	errTooMany       = refusal{status: http.StatusServiceUnavailable, text: "too many requests are open; try again later"}
	errNoCertificate = refusal{status: http.StatusServiceUnavailable, text: "this host has no certificate yet; try again later"}
)

// exchange is one request and its response.
type exchange struct {
	http.ResponseWriter
	proxy   *Proxy
	request *http.Request
	began   time.Time

	table      *table // the one that route is from
	name, port string // of the Host header; the name is canonical
	target     target
	client     client
	route      *route
	guards     []*route      // whose protections apply
	approved   http.Header   // from authorizers, for the instance
	authorizer authorizerKey // set only in the exchange that asks one
	held       load
	patience   time.Duration // with a client that does nothing

	upload   *upload  // nil unless a body is being forwarded
	backend  *backend // while it counts this request as open
	instance string   // name of the last backend
	attempts int
	length   int64 // of the response's body, if it is known
	copied   int64 // of that
	// since when the proxy has waited for more of a body of known length
	starved time.Time

	compressor *gzip.Writer
	stalled    bool // the client has stopped reading

	status  int
	bytes   atomic.Int64
	problem string
	awaited refusal // the failure during which the client gave up
}

func (p *Proxy) serveHTTP(w http.ResponseWriter, r *http.Request) {
	x := &exchange{ResponseWriter: w, proxy: p, request: r, began: time.Now(), table: p.table.Load(), patience: p.limits.stall}
	x.conn().asked.Store(true)
	if r.ProtoMajor == 2 { // its client can also stall a single stream, which clientConn does not see
		limited := httplimit.LimitWrites(w, &x.patience)
		defer limited.Finish()
		x.ResponseWriter = limited
	}
	defer func() {
		failure := recover()
		if failure != nil && failure != http.ErrAbortHandler {
			p.config.Logger.Error("a request caused a panic", "panic", failure, "stack", string(debug.Stack()))
		}
		x.finish(failure != nil)
		if failure != nil {
			panic(http.ErrAbortHandler) // the client must not mistake a truncated response for a complete one
		}
	}()
	if err := x.serve(); err != nil && err != errAnswered {
		x.refuse(err)
	}
}

func (x *exchange) conn() *clientConn {
	return x.request.Context().Value(clientConnKey{}).(*clientConn)
}

func (x *exchange) serve() error {
	r := x.request
	var valid bool
	x.target, valid = parseTarget(r)
	switch {
	case r.Method == http.MethodConnect:
		return errConnect
	case !valid || !httpguts.ValidHeaderFieldName(r.Method): // HTTP/2 lets any method through
		return errMalformed
	}
	x.name, x.port = x.table.splitAuthority(r.Host)
	x.client = x.table.identify(r)

	if x.target.clean == cluster.IngressHealthPath {
		x.answer(http.StatusOK, "ok\n")
		return nil
	}
	if below(x.target.clean, challengePath) {
		// A CDN may pass the CA's request on over HTTPS.
		if c, open := x.table.challenges[x.name]; open && x.target.clean == challengePath+"/"+c.Token {
			x.answer(http.StatusOK, c.Authorization)
			return nil
		}
		// CAs start on port 80, so no instance can pass a challenge and spend the cluster's rate
		// limits.
		if r.TLS == nil {
			return errNotFound
		}
	}

	h := x.table.hosts[x.name]
	if h == nil {
		return errNotFound
	}
	if r.TLS != nil && h.keyPair() == nil {
		return errMisdirected
	}
	if x.route = h.match(x.target.clean); x.route == nil {
		return errNotFound
	}
	x.guards = h.guards(x.route, x.target)
	if err := x.screen(); err != nil {
		return err
	}
	switch {
	case x.route.Redirect != "":
		https := !h.plain || x.client.https
		if other := x.table.hosts[x.route.Redirect]; other != nil {
			https = !other.plain || h.plain && x.client.https
		}
		x.redirect(https, x.route.Redirect)
	case x.mayForward(h):
		return x.forward()
	case h.keyPair() == nil:
		return errNoCertificate
	default:
		x.redirect(true, x.name)
	}
	return nil
}

// mayForward reports whether the request used HTTPS, or the host does not require it.
func (x *exchange) mayForward(h *host) bool {
	return h.plain || x.request.TLS != nil || x.client.https
}

// reroute moves a request that has waited to the current table. It reports false if that would not
// forward the request as it is, or would give it to another tenant.
func (x *exchange) reroute() bool {
	t := x.proxy.table.Load()
	if x.authorizer.tenant != nil {
		x.table, x.route = t, t.authorizers[x.authorizer]
		return x.route != nil
	}
	h := t.hosts[x.name]
	if h == nil {
		return false
	}
	r := h.match(x.target.clean)
	x.client = t.identify(x.request)
	if r == nil || r.tenant.id != x.route.tenant.id || r.Redirect != "" || !x.mayForward(h) || r.stripped() != x.route.stripped() {
		return false
	}
	guards := h.guards(r, x.target)
	if x.client.refusal(guards) != nil || slices.ContainsFunc(guards, func(guard *route) bool { return !x.covers(guard) }) {
		return false
	}
	x.table, x.route = t, r
	return true
}

func (x *exchange) redirect(https bool, name string) {
	// Names below localhost share one address, so they also share the port that is forwarded to the
	// ingress.
	if https == x.client.https && cluster.InDomain(x.name, "localhost") && cluster.InDomain(name, "localhost") {
		if port := (&url.URL{Host: x.request.Host}).Port(); port != "" {
			name += ":" + port
		}
	}
	x.Header().Set("Location", scheme(https)+"://"+name+escapeInvalid(x.target.raw)+x.target.query)
	x.WriteHeader(http.StatusPermanentRedirect)
}

func (x *exchange) refuse(err error) {
	r, ok := err.(refusal)
	if !ok {
		r = errNoResponse
	}
	x.problem = r.reason()
	switch {
	case x.status != 0: // a WebSocket has taken the connection
	case r.status == statusClientGone:
		x.status = r.status
		panic(http.ErrAbortHandler)
	default:
		if r.status == http.StatusServiceUnavailable {
			x.Header().Set("Retry-After", "5")
		}
		x.answer(r.status, r.text+"\n")
	}
}

func (x *exchange) answer(status int, text string) {
	x.Header().Set("Content-Type", "text/plain; charset=utf-8")
	x.Header().Set("X-Content-Type-Options", "nosniff")
	x.Header().Set("Cache-Control", "no-store")
	x.WriteHeader(status)
	_, _ = io.WriteString(x, text) // fails only if the client has left
}

// unreadBody reports whether the rest of the request's body is still in an HTTP/1 connection.
func (x *exchange) unreadBody() bool {
	return x.request.ProtoMajor == 1 && x.request.ContentLength != 0 && (x.upload == nil || !x.upload.complete())
}

// mayInform reports whether an instance's 1xx response is forwarded. The server sends its own 100
// Continue from the goroutine that reads the body, which would race with any other 1xx response.
// HTTP/1.0 has none (RFC 9110, section 15.2).
func (x *exchange) mayInform(status int) bool {
	return status != http.StatusContinue && x.request.Header.Get("Expect") == "" && x.request.ProtoAtLeast(1, 1)
}

// WriteHeader implements http.ResponseWriter.
func (x *exchange) WriteHeader(status int) {
	if status < http.StatusOK && !x.mayInform(status) {
		return
	}
	if status >= http.StatusOK {
		x.status = status
		header := x.Header()
		if _, set := header["Content-Type"]; !set {
			header["Content-Type"] = nil // or the server would guess one
		}
		if x.route != nil {
			for name, value := range x.route.rules.Headers {
				if header[name] = []string{value}; value == "" {
					header[name] = nil
				}
			}
		}
		// The rest of a body must never be read as the next request. For HTTP/2 this sends GOAWAY.
		if x.unreadBody() || x.proxy.closing.Load() {
			header.Set("Connection", "close")
		}
	}
	x.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter. ReverseProxy flushes only responses of unknown length.
func (x *exchange) Write(data []byte) (n int, err error) {
	if x.compressor != nil {
		n, err = x.compressor.Write(data)
	} else {
		n, err = (*wire)(x).Write(data)
	}
	if x.copied, x.starved = x.copied+int64(n), (time.Time{}); x.copied < x.length && err == nil {
		err = x.FlushError()
		x.starved = time.Now()
	}
	return n, err
}

// FlushError is Flush for http.ResponseController.
func (x *exchange) FlushError() error {
	if x.compressor != nil {
		if err := x.compressor.Flush(); err != nil {
			return err
		}
	}
	return x.noteStall(http.NewResponseController(x.ResponseWriter).Flush())
}

// wire is an exchange as the writer of the bytes that its client gets.
type wire exchange

func (w *wire) Write(data []byte) (int, error) {
	n, err := w.ResponseWriter.Write(data)
	w.bytes.Add(int64(n))
	return n, (*exchange)(w).noteStall(err)
}

func (x *exchange) noteStall(err error) error {
	x.stalled = x.stalled || errors.Is(err, os.ErrDeadlineExceeded)
	return err
}

// Unwrap is for http.ResponseController.
func (x *exchange) Unwrap() http.ResponseWriter { return x.ResponseWriter }

// finish releases what the request holds, and records it.
func (x *exchange) finish(aborted bool) {
	x.release()
	x.endCompression(!aborted)
	// Setting a deadline fails only on a closed connection, where reads fail, too.
	control := http.NewResponseController(x.ResponseWriter)
	if x.upload != nil {
		x.upload.finish(func() { _ = control.SetReadDeadline(time.Unix(1, 0)) })
	}
	if x.unreadBody() { // the server reads some of it, so that the client gets the response before a reset
		_ = control.SetReadDeadline(time.Now().Add(x.proxy.limits.linger))
	}
	broken := false
	switch {
	case x.stalled:
		x.problem = fmt.Sprintf("the response was cut off, because the client read nothing for %s", cluster.Duration(x.patience))
	case !aborted || x.problem != "":
	case x.request.Context().Err() == nil:
		x.problem, broken = "the response was cut off", true
	case !x.starved.IsZero() && time.Since(x.starved) >= impatience:
		x.problem, broken = "the response stalled, and the client gave up", true
	}
	x.status = cmp.Or(x.status, http.StatusInternalServerError)
	if x.route != nil && x.route.log != nil {
		x.route.log.add(cluster.RequestRecord{
			Time:     x.began,
			Client:   x.client.address,
			Method:   strings.Clone(shorten(x.request.Method, maxRecordedMethod)),
			Host:     x.route.Host,
			Path:     shorten(escapeInvalid(shorten(x.target.raw, maxRecordedPath)), maxRecordedPath),
			Status:   x.status,
			Bytes:    x.bytes.Load(),
			Duration: cluster.Duration(time.Since(x.began)),
			Instance: x.instance,
			Error:    x.problem,
		})
	}
	if x.route != nil && x.route.outcomes != nil {
		x.count(broken)
	}
	x.proxy.account(x)
}
