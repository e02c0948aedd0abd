//go:build browser

package browsertest

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ciaocloud/ciao/cluster/web/internal/live"
	"github.com/ciaocloud/ciao/internal/require"
)

// proxy is a reverse proxy that can fail, and that counts the open streams of each kind.
type proxy struct {
	*httptest.Server
	dropUpgrade           bool // as nginx does unless it is told otherwise
	sockets, eventSources atomic.Int32

	mu     sync.Mutex
	up     context.Context
	cutOff context.CancelFunc
}

// newProxy returns a proxy that has not started yet.
func newProxy(t *testing.T, to string) *proxy {
	target, err := url.Parse(to)
	require.NoError(t, err)
	p := &proxy{}
	p.restore()
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	p.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.mu.Lock()
		up := p.up
		p.mu.Unlock()
		if up.Err() != nil {
			panic(http.ErrAbortHandler)
		}
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer context.AfterFunc(up, cancel)()
		for open, is := range map[*atomic.Int32]bool{&p.sockets: live.SocketRequested(r), &p.eventSources: live.Requested(r)} {
			if is {
				open.Add(1)
				defer open.Add(-1)
			}
		}
		if p.dropUpgrade {
			r.Header.Del("Upgrade")
		}
		forward.ServeHTTP(w, r.WithContext(ctx))
	}))
	t.Cleanup(func() {
		p.fail()
		p.Close()
	})
	return p
}

func (p *proxy) fail() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cutOff()
}

func (p *proxy) restore() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.up, p.cutOff = context.WithCancel(context.Background())
}

func (p *proxy) await(tab *Tab, sockets, eventSources int32) {
	tab.t.Helper()
	tab.Until(strconv.Itoa(int(sockets))+" WebSockets and "+strconv.Itoa(int(eventSources))+" event streams are open", func() bool {
		return p.sockets.Load() == sockets && p.eventSources.Load() == eventSources
	})
}

func TestEightWindows(t *testing.T) {
	t.Parallel()
	eightWindows(t, NewTab(t))
}

func TestEightWindowsInFirefox(t *testing.T) {
	require.Slow(t) // Firefox is slow to start
	t.Parallel()
	eightWindows(t, NewFirefoxTab(t))
}

// If streams held the six HTTP/1.1 connections of a browser, the seventh page would not load.
func eightWindows(t *testing.T, first *Tab) {
	_, owner := withInstances(t, 1)
	p := newProxy(t, owner.URL)
	p.Start()
	var windows []*Tab
	for i, path := range []string{"", "", "", "", "", "", "/web/log", "/web/terminal"} {
		tab := first.Another()
		tab.Tolerate("net::ERR_", "WebSocket connection")
		tab.Open(p.URL + "/t/blue/instances" + path)
		p.await(tab, int32(i+1), 0)
		windows = append(windows, tab)
	}
	lists, log, terminal := windows[:6], windows[6], windows[7]
	terminal.Click("Terminal")
	terminal.Wait(rowsText + `[0] === '$' && document.activeElement.matches('textarea')`)
	terminal.Press("echo one" + Enter)
	terminal.Wait(rowsText + `[1] === 'one'`)
	lists[0].Click("Select web")

	log.Exec(`document.addEventListener('live', e => { window.followed ||= e.detail.name === 'log' })`)
	p.fail()
	for _, tab := range windows {
		tab.WaitText("the web server is not answering")
	}
	create(t, owner.Client, "meanwhile", 1)
	p.restore()
	for _, tab := range lists {
		tab.WaitText("meanwhile")
		tab.Wait("!document.body.innerText.includes('not current')")
	}
	lists[0].Wait("document.querySelector('#rows :checked').ariaLabel === 'Select web'")
	log.Wait("window.followed")
	p.await(terminal, 8, 0)

	lists[0].Close()
	p.await(terminal, 7, 0)
	terminal.Press("echo two" + Enter)
	terminal.Wait(rowsText + `[3] === 'two'`)
	for _, tab := range windows[1:] {
		tab.Close()
	}
}

// The manual's nginx speaks HTTP/2 and passes no WebSockets. Other setups may do neither.
func TestProxyWithoutWebSockets(t *testing.T) {
	t.Parallel()
	_, owner := withInstances(t, 1)
	for _, protocol := range []string{"h2", "http1"} {
		p, tab := newProxy(t, owner.URL), NewTab(t)
		p.dropUpgrade, p.EnableHTTP2 = true, protocol == "h2"
		p.StartTLS()
		tab.Tolerate("net::ERR_")
		if protocol == "http1" {
			tab.Tolerate("WebSocket connection")
		}
		tab.Open(p.URL + "/t/blue/instances")
		p.await(tab, 0, 1)
		create(t, owner.Client, protocol, 1)
		tab.WaitText(protocol)
		p.fail()
		tab.WaitText("the web server is not answering")
		p.restore()
		tab.Wait("!document.body.innerText.includes('not current')")
	}
}

func TestHiddenTabsCloseTheirStreams(t *testing.T) {
	t.Parallel()
	_, owner := withInstances(t, 1)
	tab := NewTab(t)
	tab.Open(owner.URL + "/t/blue/instances")
	tab.Until("the stream opens", func() bool { return tab.Streams() == 1 })
	tab.Hide()
	tab.Until("the stream closes", func() bool { return tab.Streams() == 0 })
	create(t, owner.Client, "later", 1)
	tab.Show()
	tab.WaitText("later")
}
