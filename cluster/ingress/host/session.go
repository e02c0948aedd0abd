package host

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
)

// session is one stream of a leader. Host.mu guards its fields.
type session struct {
	end     context.CancelCauseFunc
	changed signal

	begun     bool      // it has sent a whole state
	heard     time.Time // of its latest update
	pending   []version // not confirmed yet, oldest first
	confirmed uint64    // the leader's version
}

// version pairs the leader's version of a state with the Host's own, which grows across sessions.
type version struct{ leader, own uint64 }

// maxPending bounds the unconfirmed versions. Confirming a later one implies those that were
// dropped.
const maxPending = 1024

var errSuperseded = fmt.Errorf("%w: a newer stream has taken over this node's ingress", cluster.ErrConflict)

// Serve implements launcher.Ingress. After it returns, the caller must unblock any pending Read of
// updates.
func (h *Host) Serve(ctx context.Context, updates io.Reader, statuses io.Writer) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	s := &session{end: end, changed: newSignal()}
	h.begin(s)
	defer h.finish(s)

	limit := h.config.scaled(routing.Silence)
	silence := time.AfterFunc(limit, func() { end(fmt.Errorf("%w: the leader has been silent for %s", cluster.ErrTimeout, limit)) })
	defer silence.Stop()
	asked := newSignal()
	go func() { end(h.receive(s, watched{updates, func() { silence.Reset(limit) }}, asked)) }()

	var sent routing.Status
	for out := json.NewEncoder(statuses); ; {
		due := false
		select {
		case <-ctx.Done():
			if err := context.Cause(ctx); !errors.Is(err, io.EOF) {
				return err
			}
			return nil
		case <-asked:
			due = true
		case <-s.changed:
		}
		if status := h.status(s); due || !reflect.DeepEqual(status, sent) {
			if err := out.Encode(status); err != nil {
				return err
			}
			sent = status
		}
	}
}

// watched reports each read, so that a large update on a slow network is not taken for silence.
type watched struct {
	io.Reader
	heard func()
}

func (w watched) Read(p []byte) (int, error) {
	n, err := w.Reader.Read(p)
	if n > 0 {
		w.heard()
	}
	return n, err
}

func (h *Host) begin(s *session) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.session != nil {
		h.session.end(errSuperseded)
	}
	h.session = s
}

func (h *Host) finish(s *session) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.session == s {
		h.session = nil
	}
}

// receive applies updates until an error occurs.
func (h *Host) receive(s *session, updates io.Reader, asked signal) error {
	for in := json.NewDecoder(updates); ; {
		var update routing.Update
		if err := in.Decode(&update); err != nil {
			return fmt.Errorf("read the ingress's state: %w", err)
		}
		if err := h.take(s, update); err != nil {
			return err
		}
		asked.send()
	}
}

func (h *Host) take(s *session, update routing.Update) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.session != s:
		return errSuperseded
	case !s.begun && update.Empty():
		return nil
	case !s.begun && !update.Whole:
		return fmt.Errorf("%w: a stream's first update must be a whole state", cluster.ErrInvalid)
	}
	s.begun, s.heard = true, time.Now()
	leader := update.Version
	if !update.Empty() {
		update.Version = h.wanted.Version + 1
		h.wanted, h.told = h.wanted.With(update), true
		h.wake.send()
	}
	if last := len(s.pending) - 1; last >= 0 && (s.pending[last].own == h.wanted.Version || last == maxPending) {
		s.pending = s.pending[:last]
	}
	s.pending = append(s.pending, version{leader, h.wanted.Version})
	return nil
}

func (h *Host) status(s *session) routing.Status {
	h.mu.Lock()
	defer h.mu.Unlock()
	applied, busy, serving := h.proxies.status()
	if h.outcome.needsProxy && !serving {
		applied = 0
	}
	applied = min(applied, h.outcome.version)
	s.pending = slices.DeleteFunc(s.pending, func(v version) bool {
		if v.own <= applied {
			s.confirmed = v.leader
		}
		return v.own <= applied
	})
	return routing.Status{
		Version:        s.confirmed,
		Busy:           busy,
		Problem:        h.outcome.problem,
		Subnets:        h.outcome.subnets,
		Unpublished:    h.outcome.unpublished,
		HoldsAddress:   h.address.held,
		AddressProblem: h.address.problem,
		WebProblem:     h.proxies.webProblem(),
		Failing:        h.proxies.failing(),
	}
}

// notify tells the session that the status may have changed. h.mu is held.
func (h *Host) notify() {
	if h.session != nil {
		h.session.changed.send()
	}
}

// led reports whether a leader is connected, has sent its state and has not timed out.
func (h *Host) led() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.session != nil && h.session.begun && time.Since(h.session.heard) < h.config.scaled(routing.Silence)
}
