package supervisor

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

// A service is work that the supervisor does in or for the guest.
//
// run is called each time the guest has become reachable, and must return when ctx ends. After an
// error it is called again, with back-off; nil means that it has nothing more to do for now. All
// services share the guest, and none may close it.
type service struct {
	name string
	run  func(ctx context.Context, g *guestos.Guest) error
	// postpone is how long it leaves the processor of a throw-away VM to the command. Most of those
	// VMs are gone by then.
	postpone time.Duration
}

func (s *supervisor) services() []service {
	return []service{
		{"file events", s.relayFileEvents, 0},
		{"docker", s.forwardDocker, 0},
		{"ports", s.forwardPorts, 500 * time.Millisecond},
		{"console", s.offerConsole, 30 * time.Second},
		{"trim", s.trim, 0},
	}
}

const (
	recordPoll  = 100 * time.Millisecond // between checks of the record file
	FirstRetry  = 250 * time.Millisecond
	lastRetry   = 30 * time.Second
	stableAfter = 10 * time.Second // a run this long resets the back-off
)

// liveRecord is the instance's record as commands last saved it. The zero value has no record yet.
type liveRecord struct {
	mu      sync.Mutex
	record  *state.Record
	changed chan struct{}
}

// get returns the record, which callers must not modify, and a channel that is closed when a newer
// one replaces it.
func (l *liveRecord) get() (*state.Record, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.record, l.changed
}

func (l *liveRecord) set(r *state.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.changed != nil {
		close(l.changed)
	}
	l.record, l.changed = r, make(chan struct{})
}

// followRecord keeps s.live current. It polls because a user has only 128 inotify instances.
func (s *supervisor) followRecord(ctx context.Context) {
	path := s.layout.File(s.record.Name, state.RecordFile)
	var seen os.FileInfo
	for wait.Sleep(ctx, recordPoll) == nil {
		info, err := os.Stat(path)
		if err != nil || seen != nil && os.SameFile(seen, info) && seen.ModTime().Equal(info.ModTime()) {
			continue
		}
		seen = info
		var r state.Record
		if err := state.ReadJSON(path, &r); err != nil {
			s.log.Error("cannot read the record", "err", err)
			continue
		}
		r.Name = s.record.Name
		s.live.set(&r)
	}
}

// serveGuest runs the services in each boot of the guest, until ctx ends.
func (s *supervisor) serveGuest(ctx context.Context, services []service) {
	for ctx.Err() == nil {
		// A reset leaves the old connections open but dead, and makes the back-off obsolete.
		boot, cancel := context.WithCancel(ctx)
		g := s.guest.Load()
		var group sync.WaitGroup
		group.Go(func() {
			retry(boot, s.log.With("service", "guestd"), func() error { return s.connect(boot, g, services) })
		})
		select {
		case <-ctx.Done():
		case <-s.reset:
		}
		cancel()
		s.guest.Store(s.newGuest())
		g.Close()
		group.Wait()
	}
}

// connect runs the services for as long as one session with guestd lasts, and returns why it ended.
//
// It waits until the instance is set up. That leaves the guest's processor to the set-up, and keeps
// the services out of a layer's RAM snapshot.
func (s *supervisor) connect(ctx context.Context, g *guestos.Guest, services []service) error {
	for r, changed := s.live.get(); !r.Complete; r, changed = s.live.get() {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
	var link interface{ Wait() error }
	link, err := g.Guestd(ctx)
	if errors.Is(err, guestos.ErrUnavailable) { // some services need only SSH
		link, err = g.SSH(ctx)
	}
	if err != nil {
		return err
	}
	var group sync.WaitGroup
	defer group.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, svc := range services {
		group.Go(func() {
			if r, _ := s.live.get(); !r.Throwaway.Owned() || wait.Sleep(ctx, svc.postpone) == nil {
				retry(ctx, s.log.With("service", svc.name), func() error { return svc.run(ctx, g) })
			}
		})
	}
	return link.Wait()
}

// retry calls f until it returns nil or ctx ends, with exponential back-off. A lasting failure is
// logged once an hour.
func retry(ctx context.Context, log *slog.Logger, f func() error) {
	logged := rate.Sometimes{First: 3, Interval: time.Hour}
	for retries := 0; ; retries++ {
		began := time.Now()
		err := f()
		if err == nil || ctx.Err() != nil {
			return
		}
		if time.Since(began) > stableAfter {
			retries = 0
		}
		logged.Do(func() { log.Info("retrying", "err", err) })
		if wait.Sleep(ctx, wait.Backoff(FirstRetry, lastRetry, retries)) != nil {
			return
		}
	}
}
