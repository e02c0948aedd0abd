package restic

import (
	"context"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/node/data/restic/proxy"
)

const (
	// stallLimit is longer than the 90 s after which restic closes an idle connection, so an open
	// connection that is silent for this long is waiting for the server.
	stallLimit = 2 * time.Minute
	// pingLimit is for commands that a user waits for, and that never idle.
	pingLimit = 30 * time.Second
	// restic may compute, or read a directory, for this many stall limits without a sign of
	// progress.
	quietFactor = 15
	// Traffic counts as progress in these units, so a server cannot keep a command alive with a
	// trickle of bytes.
	trafficUnit = 1 << 20
	// restic retries a failed request for up to 15 minutes. This many failures are not transient.
	manyFailures = 5

	watchEvery = 100 * time.Millisecond
	trimEvery  = 5 * time.Second
)

// verdict is why a watchdog ends a command.
type verdict int

const (
	alive   verdict = iota
	silent          // the server does not answer
	failing         // requests fail again and again
	stuck           // nothing happens
)

// watchdog decides whether a command still makes progress. It sets no limit on the total time.
type watchdog struct {
	limit time.Duration

	mu       sync.Mutex
	advanced bool // since the last check
	failed   int  // since the last check

	bytes, units            int64
	heard, moved            time.Time // the last traffic; the last progress or unit of traffic
	failures                int       // without progress in between
	firstFailed, lastFailed time.Time
}

func newWatchdog(limit time.Duration, now time.Time) *watchdog {
	return &watchdog{limit: limit, heard: now, moved: now}
}

// advance records progress if its argument is true.
func (w *watchdog) advance(progress bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.advanced = w.advanced || progress
}

// fail records a failed request.
func (w *watchdog) fail() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failed++
}

// check judges the command's progress, given the proxy's counters.
func (w *watchdog) check(now time.Time, bytes, connections int64) verdict {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.advanced || bytes != w.bytes || connections == 0 {
		w.heard = now
	}
	if w.advanced || bytes/trafficUnit != w.units {
		w.moved = now
	}
	if w.advanced || now.Sub(w.lastFailed) > w.limit {
		w.failures = 0
	}
	if w.failed > 0 {
		if w.lastFailed = now; w.failures == 0 {
			w.firstFailed = now
		}
	}
	w.failures += w.failed
	w.advanced, w.failed, w.bytes, w.units = false, 0, bytes, bytes/trafficUnit
	switch {
	case w.failures >= manyFailures && w.lastFailed.Sub(w.firstFailed) >= w.limit/2 && now.Sub(w.firstFailed) >= w.limit:
		return failing
	case now.Sub(w.heard) >= w.limit:
		return silent
	case now.Sub(w.moved) >= quietFactor*w.limit:
		return stuck
	}
	return alive
}

// watch supervises a command, and returns why it must end, or nil when it has ended.
func (r *Repository) watch(ctx context.Context, c command, dog *watchdog, way *proxy.Proxy, report *diagnosis) error {
	checks, trims := time.Tick(watchEvery), time.Tick(trimEvery)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-trims:
			r.runner.caches.trim(r.cache)
		case <-checks:
			if c.poll != nil {
				progress, err := c.poll()
				if err != nil {
					return err
				}
				dog.advance(progress)
			}
			bytes, connections := way.Traffic()
			if v := dog.check(r.runner.now(), bytes, connections); v != alive {
				return report.stalled(v)
			}
		}
	}
}
