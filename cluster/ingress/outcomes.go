package ingress

import (
	"cmp"
	"net/http"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// A route is failing after badWindows windows in which a tenth of its requests have failed, or one
// fewer if all have, and after minFailures in any case. A better window ends that, and so does
// forgetFailures without a request.
const (
	outcomeWindow  = 10 * time.Second
	badWindows     = 3
	minFailures    = 4
	forgetFailures = 2 * time.Minute
	// A client that gives up after waiting this long may have met an instance that hangs.
	impatience = time.Second
)

// incomplete is the problem of responses that fail after their status was sent.
const incomplete = "its responses stall or are cut off"

// outcomes notices when the requests of a route keep failing.
type outcomes struct {
	mu      sync.Mutex
	begun   time.Time // of the window
	window  tally
	run     tally // of the bad windows in a row
	windows int   // their number
	latest  cluster.FailingRequests
	failing cluster.FailingRequests // zero unless the route is failing

	silent map[string]silence // by instance
}

// silence counts the requests that clients have abandoned since an instance last responded.
type silence struct {
	since    time.Time
	requests int
}

// tally counts requests.
type tally struct {
	answered, failed int
	// Long polls are abandoned too, so these count as failed only if no request was answered.
	abandoned int
}

// count notes how a request has ended. broken means that the instance did not finish its response.
func (x *exchange) count(broken bool) {
	o, now := x.route.outcomes, time.Now()
	switch {
	case broken && x.status < http.StatusInternalServerError && x.upload == nil: // a client can break an upload
		o.add(now, x.instance, x.status, incomplete)
	case x.status != statusClientGone:
		o.add(now, x.instance, x.status, x.problem)
	case x.awaited.status != 0: // it would have got this
		o.add(now, x.instance, x.awaited.status, x.awaited.reason())
	case x.attempts > 0 && x.upload == nil && now.Sub(x.began) >= impatience:
		o.add(now, x.instance, statusClientGone, "clients give up before the instance responds")
	}
}

// add counts a request. problem is empty if the status is an instance's.
func (o *outcomes) add(now time.Time, instance string, status int, problem string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.advance(now); o.window == (tally{}) {
		o.begun = now
	}
	switch {
	case o.hangs(now, instance, status):
		o.window.failed++
		problem = "clients give up before instance " + instance + " responds"
	case status == statusClientGone:
		if o.window.abandoned++; o.window.failed > 0 {
			return
		}
	case problem == incomplete:
		o.window.failed++
	// Any client can provoke 501 and 505, with a method or version that the program lacks.
	case status < http.StatusInternalServerError, status == http.StatusNotImplemented, status == http.StatusHTTPVersionNotSupported:
		o.window.answered++
		return
	default:
		o.window.failed++
	}
	if o.latest.Status, o.latest.Problem = status, problem; o.latest.Since.IsZero() {
		o.latest.Since = now.UTC()
	}
}

// hangs notes the end of a request, and reports whether its instance has let all clients give up
// for a whole window. Other instances may still respond. o.mu is held.
func (o *outcomes) hangs(now time.Time, instance string, status int) bool {
	if status != statusClientGone {
		delete(o.silent, instance)
		return false
	}
	if o.silent == nil {
		o.silent = map[string]silence{}
	}
	s := o.silent[instance]
	s = silence{cmp.Or(s.since, now), s.requests + 1}
	o.silent[instance] = s
	return s.requests >= minFailures && now.Sub(s.since) >= outcomeWindow
}

// advance closes the window if it is over. o.mu is held.
func (o *outcomes) advance(now time.Time) {
	age, w := now.Sub(o.begun), o.window
	if age < outcomeWindow || w == (tally{}) && age < forgetFailures {
		return
	}
	if age >= forgetFailures {
		o.silent = nil
	}
	if o.window = (tally{}); w.answered == 0 {
		w.failed += w.abandoned
	}
	if w.failed == 0 || w.failed*9 < w.answered || age >= forgetFailures {
		o.run, o.windows, o.latest, o.failing = tally{}, 0, cluster.FailingRequests{}, cluster.FailingRequests{}
		return
	}
	o.windows, o.run.failed, o.run.answered = o.windows+1, o.run.failed+w.failed, o.run.answered+w.answered
	lasts := o.run.failed >= minFailures && (o.windows >= badWindows || o.windows == badWindows-1 && o.run.answered == 0)
	// The verdict changes only when it gets worse, because each change is stored.
	if o.latest.Most = w.failed >= w.answered; lasts && (o.failing.Status == 0 || o.latest.Most && !o.failing.Most) {
		o.failing = o.latest
	}
}

func (o *outcomes) verdict(now time.Time) cluster.FailingRequests {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.advance(now)
	return o.failing
}

// Failing returns the routes whose requests keep failing, by host and path. Requests that arrive
// while the service has no ready instance do not count.
func (p *Proxy) Failing() (all map[string]cluster.FailingRequests) {
	now := time.Now()
	for name, o := range p.table.Load().outcomes {
		if f := o.verdict(now); f.Status != 0 {
			if all == nil {
				all = map[string]cluster.FailingRequests{}
			}
			all[name] = f
		}
	}
	return all
}
