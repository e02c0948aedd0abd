package ssntp

import (
	"errors"
	"time"
)

// The goroutine that has read frames also handles them, because waking another goroutine takes
// longer than most handlers. But a handler may take long, or wait for something that only reading
// brings. So it is watched, and after a moment another goroutine takes over the reading.

// standInAfter is how long a handler may keep its connection from being read. Another goroutine
// takes over after half to all of it.
const standInAfter = 2 * time.Millisecond

var errStoodIn = errors.New("ssntp: another goroutine reads this connection")

// inline describes the frames that a link's reader handles itself. The endpoint's lock guards it.
type inline struct {
	reader  int   // the number of the goroutine that reads
	begun   int   // batches handled this way, including the present one
	working bool  // one is under way
	seen    int   // begun at the watch's last look
	watched bool  // the watch looks again
	last    int64 // the link's lastRead when the last batch was done
	watch   *time.Timer
}

// mayHandleNow says whether the reader may handle a batch, because nothing comes before it.
func (e *endpoint) mayHandleNow() bool {
	return e.handle != nil && !e.ending.Load() && !e.busy && e.inbox.empty()
}

// watchHandler notes that the reader begins to handle. The caller holds the lock.
func (l *link) watchHandler(e *endpoint) {
	l.inline.working = true
	l.inline.begun++
	if l.inline.watched {
		return
	}
	l.inline.watched = true
	// It is a new timer, because resetting a stopped one makes the runtime scan all timers.
	l.inline.watch = time.AfterFunc(standInAfter/2, func() { e.standIn(l) })
}

// standIn reads in place of a reader whose handler takes too long.
func (e *endpoint) standIn(l *link) {
	e.mu.Lock()
	w := &l.inline
	same := w.seen == w.begun
	w.seen = w.begun
	switch {
	case same && !w.working: // quiet
		w.watched = false
		e.mu.Unlock()
	case !same:
		w.watch.Reset(standInAfter / 2)
		e.mu.Unlock()
	default:
		w.watched, w.working = false, false
		w.reader++
		reader := w.reader
		e.mu.Unlock()
		e.read(l, reader)
	}
}

// handlerDone notes that the reader has handled its batch. The caller holds the lock. After a pause
// in the traffic it stops the watch, which would otherwise start two goroutines for each frame. On
// a busy connection the watch keeps running, because starting it costs more.
func (l *link) handlerDone() {
	w, read := &l.inline, l.lastRead.Load()
	if read-w.last > int64(standInAfter/2) && w.watch.Stop() {
		w.watched = false
	}
	w.working, w.last = false, read
}

// handleNow handles a batch in its reader. It returns false if the caller does not read the
// connection any more.
func (e *endpoint) handleNow(l *link, b *batch, reader int) (reads bool) {
	frames, bytes := e.handleBatch(b)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.consumed(frames, bytes)
	if reads = l.inline.reader == reader; reads {
		l.handlerDone()
	}
	e.rest()
	return reads
}
