package proxysync

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/internal/wait"
)

// report is what is known of a node's proxy.
type report struct {
	open    bool           // the node has joined a stream, and may have been sent a state
	status  routing.Status // the latest of that stream
	refusal error          // the error with which the node ended the last stream, if any
	away    time.Time      // when it was last known to be connected
	overdue time.Time      // when it counts as failed unless it is connected
}

func (r report) connected() bool { return r.status.Version != 0 }

// dropped reports whether the node has applied a version, or has been disconnected since awaySince
// or earlier.
func (r report) dropped(version uint64, awaySince time.Time) bool {
	switch {
	case r.connected():
		return r.status.Version >= version
	case r.open && r.status.Problem == "": // it may be applying an older state
		return false
	}
	return !r.away.After(awaySince)
}

// deadlines are the times at which decisions about the node change without a new report.
func (r report) deadlines(t timing) []time.Time {
	if r.connected() {
		return nil
	}
	return []time.Time{r.overdue, r.away.Add(t.silence), r.away.Add(t.abandon)}
}

// peer keeps a stream to one node. The loop never waits for it: it replaces the peer's state, and
// the peer sends the difference from the last state that it has sent.
type peer struct {
	node     string
	proxy    loop.Proxy
	timing   timing
	logger   *slog.Logger
	reported chan<- struct{}
	missing  atomic.Bool   // the node has left the scheduler
	returned chan struct{} // it is back

	// only for the loop
	stop     context.CancelFunc
	disabled uint64 // first version since which the node's state has been disabled; zero if it is not

	mu       sync.Mutex
	state    routing.State // only the loop writes it
	replaced chan struct{} // closed when state is replaced
	latest   report
}

func (p *peer) publish(s routing.State) {
	if s.Settings.Enabled {
		p.disabled = 0
	} else if p.disabled == 0 {
		p.disabled = s.Version
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.replaced)
	p.state, p.replaced = s, make(chan struct{})
}

func (p *peer) report() report {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.latest
}

func (p *peer) setMissing(missing bool) {
	if was := p.missing.Swap(missing); was && !missing {
		nudge(p.returned)
	}
}

func nudge(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (p *peer) run(ctx context.Context) {
	if p.proxy == nil {
		return
	}
	for retries := 0; ; retries++ {
		if !p.missing.Load() {
			begun := time.Now()
			err := p.attend(ctx)
			if time.Since(begun) > p.timing.heartbeat {
				retries = 0
			}
			if retries == 0 && ctx.Err() == nil {
				p.logger.Info("no stream to an ingress node; retrying", slog.String("node", p.node), slog.Any("error", err))
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-p.returned:
			retries = 0
		case <-time.After(wait.Backoff(p.timing.redial, p.timing.heartbeat, retries)):
		}
	}
}

var errSilent = fmt.Errorf("%w: the node is silent", cluster.ErrTimeout)

// attend runs one stream.
func (p *peer) attend(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s := &session{peer: p, ctx: ctx}
	s.silence = time.AfterFunc(p.timing.silence, func() {
		s.end(errSilent) // at once, because closing a dead connection takes time
		cancel(errSilent)
	})
	defer s.silence.Stop()
	err := p.proxy(ctx, p.node, s, s)
	s.end(err)
	return err
}

// session is one stream. Updates are read from it, and statuses are written to it.
type session struct {
	*peer
	ctx     context.Context
	silence *time.Timer
	ended   bool // guarded by peer.mu

	sent   *routing.State
	unread []byte // of the last update
	line   []byte // the beginning of the next status
}

func (s *session) end(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return
	}
	s.ended = true
	before, now := s.latest, time.Now()
	s.latest = report{away: before.away, overdue: before.overdue}
	if !errors.Is(err, cluster.ErrUnavailable) && !errors.Is(err, cluster.ErrTimeout) && s.ctx.Err() == nil {
		s.latest.refusal = err
	}
	switch {
	case before.connected() && errors.Is(err, errSilent):
		s.latest.away, s.latest.overdue = now.Add(-s.timing.silence), now
	case before.connected():
		s.latest.away, s.latest.overdue = now, now.Add(s.timing.reconnect)
	}
	if before.open || before.refusal != nil || s.latest.refusal != nil {
		nudge(s.reported)
	}
}

// Read waits for the next update or heartbeat.
func (s *session) Read(b []byte) (int, error) {
	if len(s.unread) > 0 {
		s.silence.Reset(s.timing.silence) // the node cannot answer before it has all of a long update
	} else {
		update, err := s.next()
		if err == nil {
			s.unread, err = json.Marshal(update)
		}
		if err != nil {
			return 0, err
		}
		s.unread = append(s.unread, '\n')
	}
	n := copy(b, s.unread)
	s.unread = s.unread[n:]
	return n, nil
}

func (s *session) next() (routing.Update, error) {
	heartbeat := time.After(s.timing.heartbeat)
	for {
		s.mu.Lock()
		state, replaced, ended := s.state, s.replaced, s.ended
		s.latest.open = s.latest.open || !ended
		s.mu.Unlock()
		switch {
		case ended:
			return routing.Update{}, context.Canceled
		case s.sent == nil || s.sent.Version != state.Version:
			update := state.Since(s.sent)
			s.sent = &state
			return update, nil
		}
		select {
		case <-replaced:
		case <-heartbeat:
			return routing.Update{Version: state.Version}, nil
		case <-s.ctx.Done():
			return routing.Update{}, context.Cause(s.ctx)
		}
	}
}

// maxStatusBytes has room for 100,000 busy instances.
const maxStatusBytes = 4 << 20

// Write parses the node's statuses, one per line.
func (s *session) Write(b []byte) (int, error) {
	for part := range bytes.Lines(b) {
		if s.line = append(s.line, part...); len(s.line) > maxStatusBytes {
			return 0, fmt.Errorf("its status has more than %d bytes", maxStatusBytes)
		}
		if part[len(part)-1] != '\n' {
			break
		}
		var status routing.Status
		if err := json.Unmarshal(s.line, &status); err != nil {
			return 0, fmt.Errorf("its status is not readable: %w", err)
		}
		s.line = nil
		if err := s.note(status); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

func (s *session) note(status routing.Status) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.ended:
		return context.Canceled
	case status.Version > s.state.Version:
		return errors.New("it confirms a state that it was not sent")
	}
	s.silence.Reset(s.timing.silence)
	if now := time.Now(); s.latest.connected() && status.Version == 0 {
		s.latest.away, s.latest.overdue = now, now.Add(s.timing.reconnect)
	}
	if !reflect.DeepEqual(status, s.latest.status) {
		s.latest.open, s.latest.status, s.latest.refusal = true, status, nil
		nudge(s.reported)
	}
	return nil
}
