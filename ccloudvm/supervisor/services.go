package supervisor

import (
	"context"
	"log/slog"
	"os"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

// A service is work that the supervisor does over its SSH connection to the guest.
//
// run is called for each connection, and must return when ctx ends. After an error it is called
// again, with back-off; nil means that it has nothing more to do on this connection. All services
// share the client, and none may close it.
type service struct {
	name string
	run  func(ctx context.Context, client *guest.Client) error
}

// services lists what runs on the connection.
func (s *supervisor) services() []service {
	return []service{
		{"ports", s.forwardPorts},
		{"docker", s.forwardDocker},
		{"console", s.offerConsole},
		{"trim", s.trim},
		{"file events", s.relayFileEvents},
	}
}

const (
	recordPoll   = 100 * time.Millisecond // between checks of the record file
	connectLimit = 2 * time.Minute        // for one round of connection attempts
	FirstRetry   = 250 * time.Millisecond
	lastRetry    = 30 * time.Second
	stableAfter  = 10 * time.Second // a run this long resets the back-off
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

// serveGuest keeps an SSH connection to the guest and runs the services on it until ctx ends.
//
// It connects only once the instance is set up. That leaves the guest's CPU to the set-up, and
// keeps the session out of a layer's RAM snapshot.
func (s *supervisor) serveGuest(ctx context.Context, services []service) {
	for r, changed := s.live.get(); !r.Complete; r, changed = s.live.get() {
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
	for ctx.Err() == nil {
		// A reset leaves the old connection open but dead, and makes the back-off obsolete.
		boot, cancel := context.WithCancel(ctx)
		var group sync.WaitGroup
		group.Go(func() {
			retry(boot, s.log.With("service", "ssh"), func() error { return s.connect(boot, services) })
		})
		select {
		case <-ctx.Done():
		case <-s.reset:
		}
		cancel()
		group.Wait()
	}
}

// connect runs the services on one connection, and returns why it ended.
func (s *supervisor) connect(ctx context.Context, services []service) error {
	r, _ := s.live.get()
	access, err := s.layout.Access(r)
	if err != nil {
		return err
	}
	run, _ := s.layout.Run(r.Name)
	access.RefusalLimit, access.Booted = guestos.FirstRefusal, run.Booted()
	limited, cancel := context.WithTimeout(ctx, connectLimit)
	client, err := guest.Wait(limited, access)
	cancel()
	if err != nil {
		return err
	}
	ctx, cancel = context.WithCancel(ctx)
	defer cancel()
	s.client.Store(client)
	context.AfterFunc(ctx, func() { client.Close() })
	var group sync.WaitGroup
	for _, svc := range services {
		group.Go(func() {
			retry(ctx, s.log.With("service", svc.name), func() error { return svc.run(ctx, client) })
		})
	}
	err = client.Wait()
	cancel()
	group.Wait()
	return err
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
