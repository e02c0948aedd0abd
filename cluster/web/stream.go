package web

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/web/live"
	"github.com/ciaocloud/ciao/internal/wait"
)

// MaxStreams is how many visible pages one user may have open. Hidden tabs do not count.
const MaxStreams = 64

// How often a live page is drawn.
const (
	shortestPause = time.Second
	longestPause  = 10 * time.Second
	idlePause     = 15 * time.Second
	// A page pauses for this many times what it would take to draw all open pages like it, which
	// keeps them below half a core together.
	pauseFactor = 2
)

// streams counts open streams.
type streams struct {
	mu     sync.Mutex
	byUser map[string]int
	total  int
}

// add changes a user's count, and returns it with the total.
func (s *streams) add(user string, change int) (own, total int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byUser == nil {
		s.byUser = map[string]int{}
	}
	s.total += change
	if s.byUser[user] += change; s.byUser[user] == 0 {
		delete(s.byUser, user)
	}
	return s.byUser[user], s.total
}

// stream keeps a page current until the browser leaves.
func (r *request) stream(draw draw) error {
	user := r.Caller.Name
	own, _ := r.site.streams.add(user, 1)
	defer r.site.streams.add(user, -1)
	if own > MaxStreams {
		return fmt.Errorf("%w: you have %d pages open, which is the limit; close one", cluster.ErrOverQuota, MaxStreams)
	}
	f := &follower{request: r, draw: draw, version: r.URL.Query().Get("live")}
	r.Request = r.Clone(r.Context())
	query := r.URL.Query()
	query.Del("live")
	r.URL.RawQuery = query.Encode()
	var err error
	if f.out, err = live.Open(r.w); err != nil {
		return nil // the browser has gone
	}
	group, ctx := errgroup.WithContext(r.Context())
	r.Request = r.WithContext(ctx)
	if f.redraw() != nil {
		return nil
	}
	for _, source := range f.page.sources {
		group.Go(func() error { return source(ctx, f.out) })
	}
	group.Go(func() error { return f.follow(ctx) })
	r.site.logger.Debug("stream ended", "page", r.Pattern, "why", group.Wait())
	return nil
}

// follower draws a page again and again, and sends what differs.
type follower struct {
	*request
	draw    draw
	out     *live.Stream
	view    live.View
	version string // of what the browser showed when it opened the stream
	page    page   // as last drawn
	next    time.Time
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
		return f.out.Send("online", false)
	}
	return nil
}

// redraw returns an error if the stream should end.
func (f *follower) redraw() error {
	began := time.Now()
	var p page
	err := f.identify()
	if err == nil {
		p, err = f.draw(f.request)
	}
	var content []byte
	if err == nil && p.redirect == "" {
		content, err = f.content(p)
	}
	_, open := f.site.streams.add("", 0)
	pause := min(max(time.Since(began)*time.Duration(pauseFactor*open), shortestPause), longestPause)
	if next := began.Add(pause); next.After(f.next) {
		f.next = next
	}
	switch {
	case transient(err):
		return f.out.Send("online", false)
	case p.redirect != "" || err != nil && api.ProblemOf(err).Status == http.StatusUnauthorized:
		return cmp.Or(f.out.Send("reload", nil), context.Canceled)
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
	return cmp.Or(f.out.Pieces(pieces), f.out.Send("online", true))
}
