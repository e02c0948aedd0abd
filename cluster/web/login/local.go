package login

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/web"
	"github.com/ciaocloud/ciao/cluster/web/internal/live"
)

// linkPath is followed by the token of a one-time link.
const linkPath = "/open/"

// Local is the gate of `ciao web`.
type Local struct {
	pages
	login  web.Login
	secret string // the value of the cookie

	mu    sync.Mutex
	links map[[sha256.Size]byte]bool // whether each has been used
}

// NewLocal returns a gate whose browsers act with c. Links open the tenant that c acts for.
func NewLocal(site *web.Site, c *client.Client) *Local {
	return &Local{
		pages:  newPages(site),
		login:  web.Login{Client: c, Key: rand.Text(), Tenant: c.ActsFor()},
		secret: rand.Text(),
		links:  map[[sha256.Size]byte]bool{},
	}
}

// Link returns the path of a new one-time link.
func (l *Local) Link() string {
	token := rand.Text()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.links[sha256.Sum256([]byte(token))] = false
	return linkPath + token
}

// Wrap is the gate.
func (l *Local) Wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token, isLink := strings.CutPrefix(r.URL.Path, linkPath)
		switch admitted := l.admitted(r); {
		case !loopback(r.Host):
			l.tell(w, r, http.StatusMisdirectedRequest, "Wrong address", message{Text: "This page answers only at localhost. From another machine, forward its port with `ssh -L`."})
		case isLink && admitted:
			l.use(token) // it may be in a terminal's scrollback
			http.Redirect(w, r, "/", http.StatusSeeOther)
		case isLink:
			l.open(w, r, token)
		case !admitted && submitted(r):
			l.keep(w, r, http.StatusUnauthorized, "This browser is not connected", unsent{Text: "Nothing was done. Open a new link from `ciao web` in another tab, then send the form again."})
		case !admitted && live.Requested(r):
			live.Refuse(w, "reload", live.LoggedOut)
		case !admitted:
			l.tell(w, r, http.StatusUnauthorized, "Open the link from your terminal", needsLink("This browser has not opened a link from the `ciao web` that is running now."))
		case !l.keepIfAway(w, r, l.login.Client):
			next.ServeHTTP(w, r.WithContext(web.WithLogin(r.Context(), l.login)))
		}
	})
}

func needsLink(why string) message {
	return message{Text: why + " For a new link, press Enter in the terminal where it runs, or start it again.", Command: "ciao web"}
}

func (l *Local) open(w http.ResponseWriter, r *http.Request, token string) {
	if r.Method != http.MethodGet { // a link checker's HEAD must not use it up
		w.Header().Set("Allow", http.MethodGet)
		w.WriteHeader(http.StatusMethodNotAllowed)
		return
	}
	switch used, known := l.use(token); {
	case !known:
		l.tell(w, r, http.StatusUnauthorized, "This link is not valid", needsLink("It is incomplete, or from an earlier run of `ciao web`."))
	case used:
		l.tell(w, r, http.StatusUnauthorized, "This link has been used", needsLink("A link opens the page in one browser only. If that was not you, stop `ciao web` with Ctrl-C now."))
	default:
		// Browsers do not separate cookies by port, so the name has the port that the browser sees.
		name := cookieName + "-" + (&url.URL{Host: r.Host}).Port()
		http.SetCookie(w, &http.Cookie{Name: name, Value: l.secret, Path: "/", HttpOnly: true, SameSite: http.SameSiteLaxMode})
		http.Redirect(w, r, "/", http.StatusSeeOther)
	}
}

// use marks a link as used, and returns its previous state.
func (l *Local) use(token string) (used, known bool) {
	key := sha256.Sum256([]byte(token))
	l.mu.Lock()
	defer l.mu.Unlock()
	if used, known = l.links[key]; known {
		l.links[key] = true
	}
	return used, known
}

func (l *Local) admitted(r *http.Request) bool {
	return slices.ContainsFunc(r.Cookies(), func(c *http.Cookie) bool { return subtle.ConstantTimeCompare([]byte(c.Value), []byte(l.secret)) == 1 })
}

// loopback refuses names that DNS can point at this machine. Any port is fine, because ssh -L may
// use another.
func loopback(hostPort string) bool {
	host := (&url.URL{Host: hostPort}).Hostname()
	address, _ := netip.ParseAddr(host)
	return strings.EqualFold(host, "localhost") || address.IsLoopback()
}

// ListenLocal binds a port on both addresses of localhost, so that no other program can receive a
// link at one of them. It leaves out an address that the machine lacks. Port 0 chooses a free one.
func ListenLocal(port int) (listeners []net.Listener, err error) {
	for range 10 {
		if listeners, err = listenBoth(port); err == nil || port != 0 {
			break
		}
	}
	return listeners, err
}

func listenBoth(port int) (listeners []net.Listener, err error) {
	for _, host := range []string{"127.0.0.1", "::1"} {
		listener, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
		if err == nil {
			listeners, port = append(listeners, listener), listener.Addr().(*net.TCPAddr).Port
		} else if hasAddress(host) {
			for _, bound := range listeners {
				_ = bound.Close() // it has served nobody
			}
			return nil, err
		}
	}
	if len(listeners) == 0 {
		return nil, errors.New("this machine has no loopback address")
	}
	return listeners, nil
}

// hasAddress needs no error numbers, which differ between systems.
func hasAddress(host string) bool {
	listener, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	return err == nil && listener.Close() == nil
}
