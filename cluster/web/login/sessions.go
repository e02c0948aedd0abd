package login

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/web"
	"github.com/ciaocloud/ciao/cluster/web/internal/live"
	"github.com/ciaocloud/ciao/internal/httplimit"
)

const cookieName = "ciao"

// Bounds on requests that the gate answers itself, which anybody can send.
const (
	maxAnonymous     = 256
	maxAnonymousEach = 16
)

// Config configures [Sessions].
type Config struct {
	Web      config.Web
	Client   *client.Client // without a credential
	Provider *Provider      // nil: users log in with passwords
	Logger   *slog.Logger   // may be nil
}

// Sessions is the gate of `ciao run web`.
type Sessions struct {
	pages
	origin    *url.URL
	proxies   proxies
	client    *client.Client
	provider  *Provider
	logger    *slog.Logger
	own       *http.ServeMux // the pages that need no session
	anonymous httplimit.Counter
}

// NewSessions returns a gate that answers as config.Web.URL.
func NewSessions(site *web.Site, config Config) (*Sessions, error) {
	origin, err := url.Parse(config.Web.URL)
	if err != nil {
		return nil, fmt.Errorf("web.url: %w", err)
	}
	s := &Sessions{
		pages:     newPages(site),
		origin:    origin,
		proxies:   config.Web.ProxyPrefixes(),
		client:    config.Client,
		provider:  config.Provider,
		logger:    cmp.Or(config.Logger, slog.New(slog.DiscardHandler)),
		own:       http.NewServeMux(),
		anonymous: httplimit.Counter{Total: maxAnonymous, Each: maxAnonymousEach},
	}
	s.own.HandleFunc("GET /login", s.showLogIn)
	s.own.HandleFunc("POST /login", s.logIn)
	s.own.HandleFunc("POST /logout", s.logOut)
	s.own.HandleFunc("GET "+returnPath, s.showReturn)
	s.own.HandleFunc("GET "+api.InvitationPath+"{token...}", s.showInvitation)
	s.own.HandleFunc("POST "+api.InvitationPath+"{token...}", s.acceptInvitation)
	s.own.Handle("GET /.well-known/change-password", http.RedirectHandler("/account", http.StatusFound)) // for password managers
	if s.provider != nil {
		s.own.HandleFunc("GET /login/oidc", s.beginOIDC)
		s.own.HandleFunc("GET "+CallbackPath, s.finishOIDC)
	}
	return s, nil
}

// Wrap is the gate.
func (s *Sessions) Wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, own := s.own.Handler(r)
		switch token := s.token(r); {
		case !s.addressed(r):
			s.tell(w, r, http.StatusMisdirectedRequest, "Wrong address", message{
				Text: "This cluster's web UI answers only at " + s.origin.String() + ". A reverse proxy must pass the Host header on.",
				Link: s.origin.String(),
				Step: "Go there",
			})
		case own != "":
			s.bounded(s.own.ServeHTTP)(w, r)
		case token == "":
			s.bounded(s.refuse)(w, r)
		default:
			c, digest := s.clientFor(r).WithToken(token), sha256.Sum256([]byte(token))
			login := web.Login{Client: c, Key: hex.EncodeToString(digest[:]), LogOut: true, Refused: s.bounded(s.refuse)}
			if !s.keepIfAway(w, r, c) {
				next.ServeHTTP(w, r.WithContext(web.WithLogin(r.Context(), login)))
			}
		}
	})
}

// addressed reports whether a request is for web.url. A trusted proxy may leave out the port, as
// nginx's $host does, or name the host in X-Forwarded-Host.
func (s *Sessions) addressed(r *http.Request) bool {
	host, proxied := r.Host, s.proxies.has(httplimit.Address(r.RemoteAddr))
	if proxied {
		host = cmp.Or(r.Header.Get("X-Forwarded-Host"), host)
	}
	asked, usual := url.URL{Host: host}, map[string]string{"http": "80", "https": "443"}[s.origin.Scheme]
	return strings.EqualFold(asked.Hostname(), s.origin.Hostname()) &&
		(cmp.Or(asked.Port(), usual) == cmp.Or(s.origin.Port(), usual) || proxied && asked.Port() == "")
}

func (s *Sessions) bounded(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		release := s.anonymous.Take(s.proxies.browser(r))
		if release == nil {
			s.busy(w, r)
			return
		}
		defer release()
		serve(w, r)
	}
}

func (s *Sessions) clientFor(r *http.Request) *client.Client {
	return s.client.Forwarding(s.proxies.browser(r).String())
}

// refuse answers a request that has no valid session.
func (s *Sessions) refuse(w http.ResponseWriter, r *http.Request) {
	title := "You are not logged in"
	if s.token(r) != "" {
		title = "Your session has ended"
	}
	switch {
	case submitted(r):
		s.keep(w, r, http.StatusUnauthorized, title, unsent{Text: "Nothing was done, and this page keeps your form.", LogIn: true})
	case live.Requested(r):
		live.Refuse(w, "reload", live.LoggedOut)
	case scripted(r) || r.Method != http.MethodGet && r.Method != http.MethodHead:
		s.tell(w, r, http.StatusUnauthorized, title, message{Text: "Reload the page to log in."})
	default:
		http.Redirect(w, r, withNext("/login", r.URL.RequestURI()), http.StatusSeeOther)
	}
}

// maxNext keeps an address small enough for a cookie.
const maxNext = 1024

// destination returns the page to show after a log-in: next, if that is a page of this site.
func destination(next string) string {
	u, err := url.Parse(web.LocalAddress(next))
	if err != nil || u.Path == "" || len(next) > maxNext || path.Clean(u.Path) == "/login" {
		return "/"
	}
	return next
}

func withNext(page, next string) string {
	if next = destination(next); next != "/" {
		page += "?next=" + url.QueryEscape(next)
	}
	return page
}

// cookie returns a cookie that only this host can set, and scripts cannot read. A life of 0 deletes
// it. Plain HTTP, which web.url allows only for localhost, cannot have the prefix in all browsers.
func (s *Sessions) cookie(suffix, value string, life time.Duration) *http.Cookie {
	name, secure := cookieName, s.origin.Scheme == "https"
	if secure {
		name = "__Host-" + name
	}
	if port := s.origin.Port(); port != "" { // two clusters may share a host
		name += "-" + port
	}
	return &http.Cookie{
		Name:     name + suffix,
		Value:    value,
		Path:     "/",
		MaxAge:   cmp.Or(int(life.Seconds()), -1),
		Secure:   secure,
		HttpOnly: true,
		SameSite: http.SameSiteLaxMode,
	}
}

const sessionSuffix = "-session"

// cookieLife is longer than any session, so that the log-in page can say that one has ended.
const cookieLife = 30 * 24 * time.Hour

func (s *Sessions) token(r *http.Request) string {
	if cookie, err := r.Cookie(s.cookie(sessionSuffix, "", 0).Name); err == nil {
		return cookie.Value
	}
	return ""
}

// start creates a session in place of the browser's present one, and redirects.
func (s *Sessions) start(w http.ResponseWriter, r *http.Request, proof api.CreateSession, next string) error {
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	session, err := s.clientFor(r).CreateSession(ctx, proof)
	if err != nil {
		return err
	}
	_ = s.end(r) // the browser forgets its token in any case
	http.SetCookie(w, s.cookie(sessionSuffix, session.Token, cookieLife))
	http.Redirect(w, r, destination(next), http.StatusSeeOther)
	return nil
}

// end revokes the browser's session, if it has a valid one.
func (s *Sessions) end(r *http.Request) error {
	token := s.token(r)
	if token == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), callTimeout)
	defer cancel()
	if err := s.clientFor(r).WithToken(token).DeleteSession(ctx); statusOf(err) != http.StatusUnauthorized {
		return err
	}
	return nil
}
