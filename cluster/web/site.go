// Package web renders the web UI. It is a client of the API: a page can do only what the API allows
// the browser's user, and this package holds no credential of its own.
//
// A page is a function from a request to a template's data. The same function answers the GET, and
// is called again for the page's event stream whenever /v1/watch reports a change (package live).
// Actions are ordinary forms, so everything but terminals works without script. Package login
// decides who a browser is. Start reading at routes.go.
package web

import (
	"cmp"
	"context"
	"fmt"
	"html/template"
	"log/slog"
	"net/http"

	"github.com/klauspost/compress/gzhttp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/web/internal/draft"
	"github.com/ciaocloud/ciao/cluster/web/internal/live"
	"github.com/ciaocloud/ciao/cluster/web/internal/screen"
	"github.com/ciaocloud/ciao/internal/crosssite"
)

// Policy is the content security policy of every response.
const Policy = "default-src 'self'; object-src 'none'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"

// Config is optional in all of its fields.
type Config struct {
	Version string
	Logger  *slog.Logger
}

// Site is the web UI.
type Site struct {
	config    Config
	logger    *slog.Logger
	mux       *http.ServeMux
	templates map[string]func() (*template.Template, error) // by file name
	assets    map[string]asset                              // by file name
	notices   notices
	pulses    pulses
	streams   shares
	requests  shares // other than streams
	terminals screen.Terminals
	deploys   deployments

	searchKinds []searchKind
}

// New reads the templates, including the user's own.
func New(config Config) (*Site, error) {
	s := &Site{config: config, logger: cmp.Or(config.Logger, slog.New(slog.DiscardHandler)), mux: http.NewServeMux()}
	s.deploys.sealer = draft.NewSealer()
	if err := s.load(); err != nil {
		return nil, fmt.Errorf("read the web UI's templates: %w", err)
	}
	s.routes()
	return s, nil
}

// Close interrupts the deployments that are running, and gives them time to record that.
func (s *Site) Close() { s.deploys.operations.Close() }

// Login is an authenticated browser.
type Login struct {
	Client *client.Client // calls the API as the browser's user
	Key    string         // identifies the browser's session; it is never shown or logged
	Tenant string         // id or name of the tenant that / leads to, if any
	LogOut bool           // the gate serves POST /logout
	// Refused answers a request whose credential the API has rejected. nil shows the API's reason.
	Refused http.HandlerFunc
}

type loginKey struct{}

// WithLogin returns the context with which a gate passes a request on.
func WithLogin(ctx context.Context, login Login) context.Context {
	return context.WithValue(ctx, loginKey{}, login)
}

// Handler serves the site. Requests for anything but static files pass through the gate, which
// either answers them or adds a [Login].
func (s *Site) Handler(gate func(next http.Handler) http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /static/{name}", s.serveAsset)
	mux.Handle("/", gate(s.mux))
	compressed := gzhttp.GzipHandler(mux)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Set("Content-Security-Policy", Policy)
		header.Set("Cross-Origin-Resource-Policy", "same-origin")
		header.Set("Referrer-Policy", "same-origin")
		header.Set("X-Content-Type-Options", "nosniff")
		header.Set("Cache-Control", "no-store")
		switch {
		case crosssite.Forged(r), live.SocketRequested(r) && insecureOrigin(r):
			s.Fail(w, r, fmt.Errorf("%w: another site sent this request, so nothing was done; open the page here and try again", cluster.ErrPermission))
		case live.SocketRequested(r):
			live.ServeSocket(w, r, mux)
		case live.Requested(r): // a compressor for each open page would cost more than it saves
			mux.ServeHTTP(w, r)
		default:
			compressed.ServeHTTP(w, r)
		}
	})
}

// insecureOrigin reports whether a request comes from a page that cannot be ours, such as one on
// port 80 of our host. Without Sec-Fetch-Site, which a WebSocket's handshake may lack, the other
// checks compare only hosts, and any page can read a WebSocket that it has opened.
func insecureOrigin(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	_, err := config.WebOrigin(origin)
	return origin != "" && err != nil
}
