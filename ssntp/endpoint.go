package ssntp

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// endpoint connects a session with its present connection, and with the handler. Arrivals are
// handled one at a time, in order. The connection's reader does that itself if nothing else is
// being handled; see handleNow. Otherwise they wait in the inbox, for a goroutine that ends when
// the inbox is empty.
type endpoint struct {
	mu      sync.Mutex
	session session
	link    *link // nil without a connection
	closed  error // set once; afterwards nothing is queued

	inbox  inbox
	handle func(*arrival) // set once, when handling may begin
	ending atomic.Bool    // nothing new is handled; set under the lock
	busy   bool           // something is being handled
	// closed when nothing will be handled any more; nil if nobody waits for that
	rested chan struct{}

	space    chan struct{} // closed when there is room again; nil if nobody waits
	ackTimer *time.Timer
	ackArmed bool
}

func newEndpoint(self ID, limits *Limits) *endpoint {
	return &endpoint{session: newSession(self, limits)}
}

// push queues a frame without waiting.
func (e *endpoint) push(f Frame, droppable bool) error {
	e.mu.Lock()
	return e.pushUnlock(f, droppable)
}

// pushUnlock is called with the lock held and releases it.
func (e *endpoint) pushUnlock(f Frame, droppable bool) error {
	err := e.closed
	if err == nil {
		err = e.session.push(f, droppable)
	}
	l, alone := e.link, e.session.alone()
	e.mu.Unlock()
	switch {
	case err != nil || l == nil:
	case alone:
		e.writeNow(l)
	default:
		l.signal()
	}
	return err
}

// pushWait queues a frame and waits for room.
func (e *endpoint) pushWait(ctx context.Context, f Frame) error {
	for {
		e.mu.Lock()
		if e.closed != nil || !e.session.full(&f) {
			return e.pushUnlock(f, false)
		}
		if e.space == nil {
			e.space = make(chan struct{})
		}
		space := e.space
		e.mu.Unlock()
		select {
		case <-space:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (e *endpoint) wakeSenders() {
	if e.space != nil {
		close(e.space)
		e.space = nil
	}
}

// attach makes l the connection of the session and ends the one before it. The caller holds the
// lock and has resumed or restarted the session.
func (e *endpoint) attach(l *link, other greeting) {
	if e.link != nil {
		e.link.close(errReplaced)
	}
	e.link = l
	e.session.windowFrames, e.session.windowBytes = other.frames, other.bytes
	l.signal()
}

// finish ends the endpoint. Senders fail, nothing new is handled, and the connection ends, with a
// goodbye if there is a code. It returns the frames that were not acknowledged.
func (e *endpoint) finish(cause error, code reason) []Frame {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed != nil {
		return nil
	}
	e.closed = cause
	e.ending.Store(true)
	e.tellRest()
	if e.link != nil && code != 0 {
		e.link.part(code, cause.Error())
	} else if e.link != nil {
		e.link.close(cause)
	}
	if e.ackTimer != nil {
		e.ackTimer.Stop()
	}
	e.wakeSenders()
	return e.session.clear()
}

// unacknowledged is how many frames the other side has not acknowledged.
func (e *endpoint) unacknowledged() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.session.queue.count
}

// begin starts the handling of arrivals, in order, until finish. Only the first call counts.
func (e *endpoint) begin(handle func(*arrival)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.handle == nil {
		e.handle = handle
		e.handleMore()
	}
}

// awaitRest waits for finish, and until nothing is being handled. Only one goroutine may call it.
func (e *endpoint) awaitRest() {
	rested := make(chan struct{})
	e.mu.Lock()
	e.rested = rested
	e.tellRest()
	e.mu.Unlock()
	<-rested
}

// tellRest wakes awaitRest. The caller holds the lock.
func (e *endpoint) tellRest() {
	if e.rested != nil && e.ending.Load() && !e.busy {
		close(e.rested)
		e.rested = nil
	}
}

// handleMore starts the handling of arrivals, unless it is in progress. The caller holds the lock.
func (e *endpoint) handleMore() {
	if e.handle == nil || e.busy || e.ending.Load() || e.inbox.empty() {
		return
	}
	e.busy = true
	go e.handleAll()
}

// rest ends the handling. The caller holds the lock.
func (e *endpoint) rest() {
	e.busy = false
	e.handleMore()
	e.tellRest()
}

// handleAll handles the inbox until it is empty.
func (e *endpoint) handleAll() {
	e.mu.Lock()
	for !e.ending.Load() && !e.inbox.empty() {
		b := e.inbox.pop()
		e.mu.Unlock()
		frames, bytes := e.handleBatch(b)
		e.mu.Lock()
		e.consumed(frames, bytes)
	}
	e.rest()
	e.mu.Unlock()
}

// handleBatch handles and releases a batch. It returns how much the handler has consumed.
func (e *endpoint) handleBatch(b *batch) (frames, bytes int) {
	for i := 0; i < b.count && !e.ending.Load(); i++ {
		a := &b.items[i]
		e.handle(a)
		if a.change == nil {
			frames++
			bytes += a.frame.size()
		}
	}
	b.release()
	return frames, bytes
}

// consumed acknowledges frames: at once if the other side might have to wait, otherwise with the
// next frame, or after a short time. The caller holds the lock.
func (e *endpoint) consumed(frames, bytes int) {
	e.session.consume(frames, bytes)
	if e.link == nil || e.closed != nil || !e.session.ackOpen() {
		return
	}
	if e.session.ackDue() {
		e.link.signal()
		return
	}
	if e.ackArmed {
		return
	}
	e.ackArmed = true
	if e.ackTimer == nil {
		e.ackTimer = time.AfterFunc(e.session.limits.AckDelay, e.ackLate)
	} else {
		e.ackTimer.Reset(e.session.limits.AckDelay)
	}
}

// ackLate sends an acknowledgement that no frame has carried.
func (e *endpoint) ackLate() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.ackArmed = false
	if e.link != nil && e.session.ackOpen() {
		e.link.ackNow = true
		e.link.signal()
	}
}

// shrink releases memory of a quiet connection.
func (e *endpoint) shrink() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.session.queue.shrink()
}

// notifyLocked queues a change of the connection for the handler.
func (e *endpoint) notifyLocked(change func(context.Context)) {
	b := newBatch()
	b.items[0].change, b.count = change, 1
	e.inbox.push(b)
	e.handleMore()
}
