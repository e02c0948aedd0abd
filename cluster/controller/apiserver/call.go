package apiserver

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"net/http"
	"net/netip"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/access"
)

// call is what the server knows about one request. Only the request's goroutine uses it.
type call struct {
	operation *huma.Operation
	request   *http.Request
	origin    origin

	caller      access.Caller     // the zero value if the request is anonymous or not authenticated
	certificate *x509.Certificate // nil with a bearer token
	node        string            // id of the calling node
	peer        string            // SSNTP id of the calling controller

	scope  string
	scoped bool // also if the caller's role in scope is too low

	status  int
	problem *api.Problem // the body of a refusal
	result  any          // the body of another JSON response

	undos []api.Undo // for api.UndoHeader

	// for the audit log
	subject   *subject            // nil before the input is read
	destroyed map[string][]string // names by tenant, if the operation destroys several objects
	options   string              // that selected them
	reason    string              // for a refusal, if it says more than the status
	repeating bool                // one command makes this request again and again
	notable   bool                // it is recorded, although most calls of its operation are not
	lapsed    *access.Lapsed      // the credential that was refused, if it is known
}

type callKey struct{}

func callOf(ctx context.Context) *call { return ctx.Value(callKey{}).(*call) }

func callerOf(ctx context.Context) access.Caller { return callOf(ctx).caller }

func originOf(ctx context.Context) origin { return callOf(ctx).origin }

// origin is where a request comes from.
type origin struct {
	Peer netip.Addr
	// Forwarded is the last address in X-Forwarded-For, if there is one. Anybody can forge it.
	Forwarded netip.Addr
}

func newOrigin(r *http.Request) (o origin) {
	if peer, err := netip.ParseAddrPort(r.RemoteAddr); err == nil {
		o.Peer = peer.Addr().Unmap()
	}
	if values := r.Header.Values("X-Forwarded-For"); len(values) > 0 {
		last := values[len(values)-1]
		if claimed, err := netip.ParseAddr(strings.TrimSpace(last[strings.LastIndex(last, ",")+1:])); err == nil {
			o.Forwarded = claimed.Unmap().WithZone("") // a zone can be any text
		}
	}
	return o
}

// String is "PEER", or "FORWARDED via PEER".
func (o origin) String() string {
	if o.Forwarded.IsValid() {
		return o.Forwarded.String() + " via " + o.Peer.String()
	}
	return o.Peer.String()
}

// observe adds a function that sees every call, refused ones too, just before the status line of
// its response is written. Only New may call it.
func (s *Server) observe(observer func(context.Context, *call)) {
	s.observers = append(s.observers, observer)
}

// noteBody is the huma.Transformer that records a response's body in its call.
func noteBody(ctx huma.Context, _ string, body any) (any, error) {
	c := callOf(ctx.Context())
	if problem, ok := body.(*api.Problem); ok {
		c.problem = problem
	} else {
		c.result = body
	}
	return body, nil
}

// callWriter runs the observers when the response begins.
type callWriter struct {
	http.ResponseWriter
	call      *call
	observers []func(context.Context, *call)
}

func (w *callWriter) begin(status int) {
	if w.call.status != 0 {
		return
	}
	w.call.status = status
	for _, undo := range w.call.undos {
		w.Header().Add(api.UndoHeader, undo.String())
	}
	// A caller must not escape the observers by hanging up.
	ctx := context.WithoutCancel(w.call.request.Context())
	for _, observer := range w.observers {
		observer(ctx, w.call)
	}
}

func (w *callWriter) WriteHeader(status int) {
	w.begin(status)
	w.ResponseWriter.WriteHeader(status)
}

func (w *callWriter) Write(data []byte) (int, error) {
	w.begin(http.StatusOK)
	return w.ResponseWriter.Write(data)
}

// Unwrap is for http.ResponseController.
func (w *callWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func writeProblem(w http.ResponseWriter, problem *api.Problem) {
	if observed, ok := w.(*callWriter); ok {
		observed.call.problem = problem
	}
	w.Header().Set("Content-Type", problem.ContentType(""))
	w.WriteHeader(problem.Status)
	_ = json.NewEncoder(w).Encode(problem) // a caller that went away cannot be told
}
