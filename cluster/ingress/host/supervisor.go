package host

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/internal/pidfd"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/wait"
)

// supervisor keeps one proxy serving, and its predecessors up to date until they have drained.
type supervisor struct {
	config    Config
	directory string // has NAME.json and NAME.sock for each proxy
	changed   func() // called without mu when status may have changed
	running   sync.WaitGroup

	mu       sync.Mutex
	all      []*proxy // oldest first
	state    routing.State
	told     bool      // the state comes from a leader
	failures int       // in a row
	failure  string    // the latest
	retryAt  time.Time // of a start
}

// record is what the next launcher needs to adopt a proxy.
type record struct {
	ID       pidfd.ID `json:"id"`
	Edition  string   `json:"edition"`
	Draining bool     `json:"draining,omitempty"`
}

// proxy is a process. supervisor.mu guards Draining and report.
type proxy struct {
	record
	name    string
	adopted bool
	begun   time.Time
	wake    signal        // there may be an order for it
	gone    chan struct{} // closed when it has ended
	report  report
}

const (
	maxProxies  = 4 // beyond this, the oldest draining proxy is terminated
	firstRetry  = 100 * time.Millisecond
	lastRetry   = 10 * time.Second
	steadyAfter = 30 * time.Second // uptime that resets the restart backoff
	crashLoop   = 3                // consecutive failures that are reported as a problem
)

func (s *supervisor) file(name, suffix string) string { return filepath.Join(s.directory, name+suffix) }

// recorded returns the proxies that are alive.
func (s *supervisor) recorded() (all []*proxy) {
	files, _ := os.ReadDir(s.directory) // a missing directory has none
	for _, file := range files {
		name, is := strings.CutSuffix(file.Name(), ".json")
		if !is {
			continue
		}
		if r, err := statefile.ReadJSON[record](s.file(name, ".json")); err == nil && r.ID.Alive() {
			all = append(all, &proxy{record: r, name: name, adopted: true})
		}
	}
	sorting.Sort(all, func(a, b *proxy) int { return cmp.Compare(a.ID.Start, b.ID.Start) })
	return all
}

func (s *supervisor) anyAlive() bool { return len(s.recorded()) > 0 }

// adopt takes over the proxies of earlier launchers, and removes the files of those that ended.
func (s *supervisor) adopt(ctx context.Context) {
	all := s.recorded()
	files, _ := os.ReadDir(s.directory)
	for _, file := range files {
		name, _, _ := strings.Cut(file.Name(), ".")
		if !slices.ContainsFunc(all, func(p *proxy) bool { return p.name == name }) {
			_ = os.Remove(filepath.Join(s.directory, file.Name())) // the next launcher tries again
		}
	}
	for _, p := range all {
		s.add(ctx, p)
	}
}

// add supervises a proxy until it exits or ctx ends.
func (s *supervisor) add(ctx context.Context, p *proxy) {
	p.begun, p.wake, p.gone = time.Now(), newSignal(), make(chan struct{})
	s.mu.Lock()
	s.all = append(s.all, p)
	s.mu.Unlock()
	life, end := context.WithCancel(ctx)
	s.running.Go(func() { s.follow(life, p) })
	s.running.Go(func() {
		defer end()
		for p.ID.Wait(ctx) != nil {
			if wait.Sleep(ctx, tick) != nil {
				return
			}
		}
		s.remove(p)
	})
}

func (s *supervisor) remove(p *proxy) {
	how := "ended"
	if !p.adopted {
		how = reap(p.ID.PID)
	}
	s.removeFiles(p.name)
	s.mu.Lock()
	s.all = slices.DeleteFunc(s.all, func(other *proxy) bool { return other == p })
	if !p.Draining {
		if time.Since(p.begun) > s.config.scaled(steadyAfter) {
			s.failures = 0
		}
		s.fail(fmt.Sprintf("it %s; see %s on the node", how, s.logFile()))
	}
	s.mu.Unlock()
	close(p.gone)
	s.changed()
}

func (s *supervisor) removeFiles(name string) {
	for _, suffix := range []string{".json", ".sock"} {
		_ = os.Remove(s.file(name, suffix)) // the next launcher tries again
	}
}

// fail records a failure, and backs off the next start. s.mu is held.
func (s *supervisor) fail(why string) {
	s.config.Logger.Warn("the ingress proxy has failed", "reason", why)
	var pause time.Duration
	if s.failures > 0 {
		pause = wait.Backoff(firstRetry, s.config.scaled(lastRetry), s.failures-1)
	}
	s.failures, s.failure, s.retryAt = s.failures+1, why, time.Now().Add(pause)
}

// offer gives all proxies a state.
func (s *supervisor) offer(state routing.State, told bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if state.Version == s.state.Version {
		return
	}
	s.state, s.told = state, told
	for _, p := range s.all {
		p.wake.send()
	}
}

// supervise starts and drains proxies. It returns a problem, or "".
func (s *supervisor) supervise(ctx context.Context, needed bool, listeners []int) string {
	s.trimLog()
	start, superseded := s.plan(needed)
	for _, p := range superseded {
		s.drain(p)
	}
	var err error
	if start && listeners != nil && ctx.Err() == nil {
		err = s.start(ctx, listeners)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.fail(err.Error())
	}
	if len(s.all) > maxProxies && s.all[0].Draining {
		_ = s.all[0].ID.Signal(unix.SIGTERM) // the next pass tries again
	}
	if !needed {
		s.failures = 0
	}
	if s.failures < crashLoop || slices.ContainsFunc(s.all, (*proxy).serves) {
		return ""
	}
	return "the ingress proxy keeps failing, and is restarted: " + s.failure
}

func (p *proxy) serves() bool { return p.report.Serving && !p.Draining }

// plan says whether to start a proxy, and which ones to drain.
func (s *supervisor) plan(needed bool) (start bool, drain []*proxy) {
	s.mu.Lock()
	defer s.mu.Unlock()
	active := slices.DeleteFunc(slices.Clone(s.all), func(p *proxy) bool { return p.Draining })
	at := slices.IndexFunc(active, func(p *proxy) bool { return p.Edition == s.config.Edition })
	switch {
	case !needed:
		return false, active
	case at < 0:
		// A running proxy may be ahead of the saved state, so its successor waits for a leader.
		return (len(active) == 0 || s.told) && !time.Now().Before(s.retryAt), nil
	case active[at].report.Serving:
		return false, slices.Delete(active, at, at+1)
	}
	return false, nil
}

func (s *supervisor) drain(p *proxy) {
	s.mu.Lock()
	p.Draining = true
	r := p.record
	s.mu.Unlock()
	if err := statefile.WriteJSON(s.file(p.name, ".json"), r, false); err != nil {
		s.config.Logger.Warn("cannot record that an ingress proxy drains", "error", err)
	}
	p.wake.send()
}

// restartsSoon reports whether a start is due before the next regular pass.
func (s *supervisor) restartsSoon() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	left := time.Until(s.retryAt)
	return s.failures > 0 && left > -quickTick && left < s.config.scaled(tick)
}

// killAll returns when all proxies have ended, or after a deadline.
func (s *supervisor) killAll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, s.config.patient(removeWait))
	defer cancel()
	s.mu.Lock()
	all := slices.Clone(s.all)
	for _, p := range all {
		p.Draining = true
	}
	s.state, s.failures = routing.State{}, 0
	s.mu.Unlock()
	for _, p := range all {
		_ = p.ID.Signal(unix.SIGKILL) // the removal of their namespace reports survivors
		select {
		case <-p.gone:
		case <-ctx.Done():
		}
	}
}

// status returns the oldest version that any proxy has, their busy instances, and whether one
// accepts connections.
func (s *supervisor) status() (applied uint64, busy []string, serving bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	applied = math.MaxUint64
	for _, p := range s.all {
		applied, busy, serving = min(applied, p.report.Version), append(busy, p.report.Busy...), serving || p.serves()
	}
	slices.Sort(busy)
	return applied, slices.Compact(busy), serving
}

// failing returns the failing routes of the newest proxy that accepts connections.
func (s *supervisor) failing() (routes map[string]cluster.FailingRequests) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.all {
		if p.serves() {
			routes = p.report.Failing
		}
	}
	return routes
}

// drained returns the version that all proxies have applied, or zero while any of them still has
// open requests to a removed backend.
func (s *supervisor) drained() uint64 {
	if applied, busy, _ := s.status(); len(busy) == 0 {
		return applied
	}
	return 0
}

// newestFirst lists the proxies.
func (s *supervisor) newestFirst() []*proxy {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := slices.Clone(s.all)
	slices.Reverse(all)
	return all
}
