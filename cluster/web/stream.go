package web

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/web/internal/live"
	"github.com/ciaocloud/ciao/internal/wait"
)

// How often a live page is drawn.
const (
	shortestPause = time.Second
	longestPause  = 10 * time.Second
	idlePause     = 15 * time.Second
	// A page pauses for this many times what it would take to draw all open pages like it, which
	// keeps them below half a core together. Each tenant has an equal share of that.
	pauseFactor = 2
)

// pause returns how long a tenant's page waits after a drawing that took the given time.
func (s *shares) pause(tenant string, took time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(max(took*time.Duration(pauseFactor*len(s.byTenant)*s.byTenant[tenant]), shortestPause), longestPause)
}

// stream keeps a page current until the browser leaves.
func (r *request) stream(draw draw) (err error) {
	f := &follower{request: r, draw: draw, share: r.share(), version: r.Value("live"), tenant: cmp.Or(r.Value(tenantField), r.Tenant.ID)}
	r.Request = r.Clone(r.Context())
	query := r.URL.Query()
	query.Del("live")
	query.Del(tenantField)
	r.URL.RawQuery = query.Encode()
	if f.out, err = live.Open(r.w); err != nil {
		return nil // the browser has gone
	}
	ctx, end := context.WithCancelCause(r.Context())
	var sources sync.WaitGroup
	defer sources.Wait()
	defer end(nil)
	r.Request = r.WithContext(ctx)
	sources.Go(func() {
		for wait.Sleep(ctx, heartbeat); ctx.Err() == nil && f.report() == nil; {
			wait.Sleep(ctx, heartbeat)
		}
	})
	if f.redraw() != nil || f.page.template == "" { // the next stream starts the sources
		return nil
	}
	for _, source := range f.page.sources {
		sources.Go(func() {
			if err := source(ctx, f.out); err != nil {
				end(err)
			}
		})
	}
	// Drawing stays in this goroutine, where a panic ends the request and not the server.
	end(f.follow(ctx))
	r.site.logger.Debug("stream ended", "page", r.Pattern, "why", context.Cause(ctx))
	return nil
}

// follower draws a page again and again, and sends what differs.
type follower struct {
	*request
	draw    draw
	share   string
	tenant  string // id of the tenant that the browser shows
	out     *live.Stream
	view    live.View
	version string // of what the browser showed when it opened the stream
	page    page   // as last drawn
	next    time.Time
	behind  atomic.Bool // the last attempt to draw did not reach the controller
}

// report tells the browser whether the page is current. It is also the stream's heartbeat.
func (f *follower) report() error {
	return f.out.Send("online", f.site.pulses.of(f.login.Key).answers(f.login.Client) && !f.behind.Load())
}

// follow closes its watch at the first change, and opens a new one after the pause. A busy cluster
// thus costs a page one change a second, and not all of them.
func (f *follower) follow(ctx context.Context) error {
	for ctx.Err() == nil {
		if err := f.round(ctx); err != nil {
			return err
		}
		wait.Sleep(ctx, time.Until(f.next))
	}
	return ctx.Err()
}

func (f *follower) round(ctx context.Context) error {
	watching, stop := context.WithTimeout(ctx, cmp.Or(f.page.every, idlePause))
	defer stop()
	types, connected := f.page.watch, false
	if len(types) == 0 {
		types = []string{api.ChangeTenant}
	}
	for change, err := range f.Client.Watch(watching, types...) {
		if err != nil { // probably a lost role or session, which drawing reports
			f.next = time.Now().Add(longestPause)
			return f.redraw()
		}
		if change.Type != api.ChangeResync || connected {
			return nil
		}
		connected = true
		if err := f.redraw(); err != nil {
			return err
		}
	}
	if !connected {
		f.behind.Store(true)
	}
	return nil
}

// errMoved means that the page's address now leads somewhere else.
var errMoved = errors.New("the page has moved")

func (f *follower) render() (p page, content []byte, err error) {
	if err := f.identify(); err != nil {
		return p, nil, err
	}
	if f.sameTenant(f.tenant) != nil {
		return p, nil, errMoved
	}
	if p, err = f.draw(f.request); err != nil {
		if !transient(err) { // the role or the session may have ended while the page was drawn
			err = cmp.Or(f.identify(), err)
		}
		return p, nil, err
	}
	if p.redirect != "" {
		return p, nil, errMoved
	}
	content, err = f.content(p)
	return p, content, err
}

// redraw returns an error if the stream should end.
func (f *follower) redraw() error {
	began := time.Now()
	p, content, err := f.render()
	if next := began.Add(f.site.streams.pause(f.share, time.Since(began))); next.After(f.next) {
		f.next = next
	}
	// Asking again and again after the role or the tenant is gone would fill the audit log.
	final := err != nil && (errors.Is(err, cluster.ErrPermission) || f.Tenant.ID != f.tenant)
	f.behind.Store(transient(err))
	switch {
	case transient(err):
		return f.report()
	case err != nil && api.ProblemOf(err).Status == http.StatusUnauthorized:
		return cmp.Or(f.out.Send("reload", live.LoggedOut), err)
	case errors.Is(err, errMoved), err != nil && f.heldBack(err): // the latter leads to the set-up of a second factor
		return cmp.Or(f.out.Send("reload", nil), err)
	case err != nil: // such as an instance that was deleted meanwhile
		p = errorPage(f.problemOf(err))
		p.watch = f.page.watch
		if content, err = f.content(p); err != nil {
			return err
		}
	}
	f.page = p
	pieces := f.view.Update(content)
	if f.version != "" && f.version == live.Version(content) {
		pieces = nil
	}
	f.version = ""
	if final {
		return cmp.Or(f.out.Pieces(pieces), f.out.Send("end", nil), context.Canceled)
	}
	return cmp.Or(f.out.Pieces(pieces), f.report())
}
