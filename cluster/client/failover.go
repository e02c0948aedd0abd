package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
)

// A connection to one of several controllers is pinged after pingAfter of silence, and closed if
// that gets no answer within pingTimeout.
const (
	pingAfter   = 2 * time.Second
	pingTimeout = 3 * time.Second
)

// failover sends each request to a controller that serves it. It repeats a request at another
// address only if it reads, was not sent, or was refused with api.ElsewhereHeader. Its errors are
// of type attempts.
type failover struct {
	book      *addressBook
	certified bool // the client has a certificate
	scout     *scout

	// lone has no pings: without another controller, waiting for a slow one is the best choice.
	lone, several *http.Transport
	// single makes an HTTP/1.1 connection for each request, as WebSockets need.
	single *http.Transport
}

func newFailover(book *addressBook, config *tls.Config) *failover {
	pooled := func(pings *http.HTTP2Config) *http.Transport {
		return &http.Transport{DialTLSContext: racingDialer(config, "h2", "http/1.1"), IdleConnTimeout: idleTimeout, ForceAttemptHTTP2: true, HTTP2: pings}
	}
	single := &http.Transport{DialTLSContext: racingDialer(config, "http/1.1"), DisableKeepAlives: true}
	return &failover{
		book:      book,
		certified: len(config.Certificates) > 0,
		scout:     &scout{book: book, transport: single, timeout: probeTimeout},
		lone:      pooled(nil),
		several:   pooled(&http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: pingTimeout}),
		single:    single,
	}
}

// CloseIdleConnections is called by http.Client.
func (f *failover) CloseIdleConnections() {
	f.lone.CloseIdleConnections()
	f.several.CloseIdleConnections()
	f.single.CloseIdleConnections() // ends its dials
}

// RoundTrip takes a request for the first given address.
func (f *failover) RoundTrip(request *http.Request) (*http.Response, error) {
	t := &trip{failover: f, request: request, transport: f.lone, open: f.book.all()}
	if len(t.open) > 1 {
		t.transport = f.several
		t.survey = f.scout.survey(request.Header, slices.Clone(t.open))
		if t.authenticates() { // otherwise each slow log-in would leave refused probes in the audit log
			defer time.AfterFunc(probeAfter, func() { t.survey() }).Stop()
		}
	}
	if isUpgrade(request) {
		t.transport = f.single
	}
	response, err := t.run()
	if err != nil {
		return nil, err
	}
	response.Request = request
	return response, nil
}

func isUpgrade(request *http.Request) bool { return request.Header.Get("Upgrade") != "" }

// reads reports whether a request changes nothing. A WebSocket may start a command.
func reads(request *http.Request) bool {
	return request.Method == http.MethodGet && !isUpgrade(request)
}

func sendsElsewhere(response *http.Response) bool {
	return response.StatusCode == http.StatusServiceUnavailable && response.Header.Get(api.ElsewhereHeader) != ""
}

// trip is one request on its way through the controllers.
type trip struct {
	*failover
	request   *http.Request
	transport *http.Transport
	survey    survey // nil with one address

	open    []string // not tried yet, the next one first
	chosen  bool     // the next one has just proved that it is alive, so it needs no race
	failed  attempts
	refusal *http.Response // the first with api.ElsewhereHeader
	problem api.Problem    // its body
	refuser string         // its sender
}

func (t *trip) run() (*http.Response, error) {
	ctx := t.request.Context()
	for len(t.open) > 0 {
		address := t.open[0]
		response, connected, err := t.send()
		unsent, isUnsent := errors.AsType[*noConnection](err)
		switch {
		case isUnsent:
			t.fail(unsent.failed...)
			t.choose(unsent.faster)
		case err != nil && connected && (!reads(t.request) || ctx.Err() != nil):
			return nil, attempts{{address, err}}
		case err != nil && ctx.Err() != nil: // they were all being dialled
			for _, address := range slices.Clone(t.open) {
				t.fail(attempt{address, err})
			}
		case err != nil:
			t.fail(attempt{address, err})
		case !sendsElsewhere(response):
			t.learn(address, response)
			return response, nil
		case t.survey == nil:
			return response, nil
		default:
			t.keepRefusal(address, response)
		}
		if t.refusal != nil && !t.chosen {
			// The others may be silent or slow to refuse, so only one that serves is asked.
			if t.choose(t.survey.serving(ctx, t.open)); !t.chosen {
				break
			}
		}
		if !isUnsent && t.request.Body != nil && t.request.GetBody == nil {
			// Part of an upload is gone. The caller's next request goes to the chosen controller.
			if t.chosen {
				t.book.answered(t.open[0], false, "")
			}
			break
		}
	}
	if t.refusal != nil {
		return t.refuse()
	}
	return nil, t.failed
}

// refuse returns the first refusal, and adds its sender and the controllers that did not answer at
// all. The server cannot name them, because without a quorum it cannot authenticate the caller.
func (t *trip) refuse() (*http.Response, error) {
	var silent []string
	for _, a := range t.failed {
		silent = append(silent, a.address)
	}
	silent = appendNew(silent, t.survey.silent()...)
	note := "controller " + t.refuser
	if len(silent) > 0 {
		note += "; no answer from " + strings.Join(silent, ", ")
	}
	t.problem.Detail += " (" + note + ")"
	data, err := json.Marshal(t.problem)
	t.refusal.Body, t.refusal.ContentLength = io.NopCloser(bytes.NewReader(data)), int64(len(data))
	return t.refusal, err
}

// send tries the next address. Unless connected is set, nothing was sent.
func (t *trip) send() (_ *http.Response, connected bool, err error) {
	var got atomic.Bool
	ctx := httptrace.WithClientTrace(t.request.Context(), &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { got.Store(true) }})
	if !t.chosen && len(t.open) > 1 {
		ctx = context.WithValue(ctx, rivalsKey{}, slices.Clone(t.open[1:]))
	}
	t.chosen = false
	request := t.request.WithContext(ctx)
	if first := t.book.given[0]; t.open[0] != first.Host {
		request.Host = ""
		if request.URL, err = url.Parse(apiRoot(t.book.baseOf(t.open[0])) + strings.TrimPrefix(request.URL.String(), apiRoot(first))); err != nil {
			return nil, false, err
		}
	}
	if request.GetBody != nil {
		if request.Body, err = request.GetBody(); err != nil {
			return nil, false, err
		}
	}
	response, err := t.transport.RoundTrip(request)
	return response, got.Load(), err
}

// apiRoot is how the URLs of all requests to a controller begin.
func apiRoot(base *url.URL) string {
	root := base.JoinPath(api.Version)
	root.RawQuery, root.Fragment = "", ""
	return root.String()
}

func (t *trip) fail(failed ...attempt) {
	t.failed = append(t.failed, failed...)
	t.open = slices.DeleteFunc(t.open, func(address string) bool {
		return slices.ContainsFunc(failed, func(a attempt) bool { return a.address == address })
	})
}

// choose makes an open address the next one. An empty address changes nothing.
func (t *trip) choose(address string) {
	if t.chosen = address != ""; t.chosen {
		t.open = appendNew([]string{address}, t.open...)
	}
}

// keepRefusal keeps the first refusal, which is the answer if no controller serves the request.
func (t *trip) keepRefusal(address string, response *http.Response) {
	defer response.Body.Close()
	var problem api.Problem
	if err := json.NewDecoder(io.LimitReader(response.Body, maxProblem)).Decode(&problem); err != nil {
		t.fail(attempt{address, err})
		return
	}
	if t.open = t.open[1:]; t.refusal == nil {
		t.refusal, t.problem, t.refuser = new(*response), problem, address
	}
}

// learn records the address that answered, and the controllers that its response lists. An empty
// list implies a lone controller only if the request was authenticated.
func (t *trip) learn(address string, response *http.Response) {
	controllers := response.Header.Get(api.ControllersHeader)
	alone := t.authenticates() && reads(t.request) && response.StatusCode == http.StatusOK
	t.book.answered(address, controllers != "" || alone, controllers)
}

func (t *trip) authenticates() bool {
	return t.certified || t.request.Header.Get("Authorization") != ""
}

// attempt is a failure to get a response from an address.
type attempt struct {
	address string
	err     error
}

// attempts are the failures of one request.
type attempts []attempt

func (all attempts) Error() string {
	texts := make([]string, len(all))
	for i, a := range all {
		cause := a.err
		if operation, ok := errors.AsType[*net.OpError](cause); ok {
			cause = operation.Err // without the address
		}
		if texts[i] = a.address + ": " + cause.Error(); timedOut(a.err) {
			texts[i] = a.address + ": no answer in time"
		}
	}
	return strings.Join(texts, "; ")
}
