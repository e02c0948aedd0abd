package ssntp

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// gate is where connections wait for their handshakes, the only expensive part of a connection. If
// thousands dial at once, work for clients that have given up would make the others give up, too.
// Therefore:
//
//   - A connection waits until its client has sent its first TLS record, and then in line for its
//     turn. Until then it costs a goroutine and a small buffer. A client that hangs up leaves the
//     line, and no work was done for it.
//   - As many connections have their turn at a time as keep the processors busy, even if their
//     clients are slow. But no more of them compute than there are processors, so that connected
//     peers are served in between.
//   - Only the time in which a handshake waits for its client counts against the client. If others
//     wait in line, a pause may not be much longer than is usual at the moment, because the clients
//     may be as short of processor time as the server.
type gate struct {
	limits *Limits
	// for a pause during a turn, and for a silent client while there is no room
	patience, quick time.Duration
	processors      chan struct{} // one token for each handshake that computes
	left            chan struct{} // somebody has left

	mu      sync.Mutex
	silent  list.List     // of *visit, oldest first: they have not sent anything
	line    list.List     // of *visit: they wait for their turn
	turns   list.List     // of *visit
	crowd   bool          // a connection had to wait in line, and the line has not been empty since
	emptied time.Time     // when the line last became empty
	usual   time.Duration // mean of the longest pauses of successful handshakes
	watch   *time.Timer
	watched bool // the watch is running
	shut    bool

	begun, done, hungUp atomic.Uint64
}

// visit is a connection at the gate. Its own goroutine uses it; the gate's lock guards what the
// gate uses.
type visit struct {
	gate *gate
	link *link
	came time.Time
	turn chan struct{} // closed when its turn comes

	// Guarded by the lock of the gate.
	in    *list.List // nil after it has left or was thrown out
	at    *list.Element
	waits time.Time     // since when it waits for the client during its turn; zero if it does not
	pause time.Duration // the longest such wait

	said     []byte        // received from the client, and not yet read by TLS
	patience time.Duration // remaining time to wait for the client
	computes bool          // it holds a token
}

var (
	errHungUp  = errors.New("the client hung up before its turn")
	errNoRoom  = errors.New("the client sent nothing while others waited")
	errTooSlow = errors.New("the client delayed the handshakes of others")
)

const (
	// helloSize is how much is read before a turn. A client's hello with a post-quantum key has 1.5
	// KiB.
	helloSize = 2 << 10
	// helloRecord is the first byte of a TLS record of a handshake.
	helloRecord = 22
)

var hellos = sync.Pool{New: func() any { return new([helloSize]byte) }}

func (g *gate) init(limits *Limits) {
	g.limits, g.patience, g.quick = limits, limits.Handshake/5, limits.Handshake/50
	g.processors = make(chan struct{}, runtime.GOMAXPROCS(0))
	g.left = make(chan struct{}, 1)
}

// enter waits for room for another connection. Only one goroutine may call it. If ctx has ended, or
// the gate is shut, it closes the connection.
func (g *gate) enter(ctx context.Context, l *link) *visit {
	v := &visit{gate: g, link: l, came: time.Now(), turn: make(chan struct{}), patience: g.limits.Handshake}
	for {
		wait := g.tryEnter(v)
		if wait == 0 {
			return v
		}
		timer := time.NewTimer(wait)
		select {
		case <-g.left:
		case <-timer.C:
		case <-ctx.Done():
			l.close(ErrClosed)
		}
		timer.Stop()
	}
}

// tryEnter returns how long to wait if there is no room. Silent connections have to make room, so
// that they keep nobody out.
func (g *gate) tryEnter(v *visit) (wait time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut {
		v.link.close(ErrClosed)
	}
	if g.silent.Len()+g.line.Len() >= g.limits.Waiting && !v.link.closed() {
		oldest := g.silent.Front()
		if oldest == nil {
			return g.patience
		}
		if rest := g.quick - time.Since(oldest.Value.(*visit).came); rest > 0 {
			return rest
		}
		g.throwOut(oldest.Value.(*visit), errNoRoom)
	}
	g.moveTo(&g.silent, v)
	return 0
}

// moveTo moves a visit to the end of a list, or out of all lists. The caller holds the lock.
func (g *gate) moveTo(to *list.List, v *visit) {
	if v.in != nil {
		v.in.Remove(v.at)
	}
	if v.in == &g.line && g.line.Len() == 0 && g.crowd {
		g.crowd, g.emptied = false, time.Now()
	}
	if v.in, v.at = to, nil; to != nil {
		v.at = to.PushBack(v)
	}
}

// throwOut is called with the lock held.
func (g *gate) throwOut(v *visit, why error) {
	v.link.close(why)
	g.moveTo(nil, v)
}

// await returns when it is the connection's turn.
func (v *visit) await() error {
	v.said = hellos.Get().(*[helloSize]byte)[:0]
	if err := v.listen(); err != nil {
		return err
	}
	if err := v.standInLine(); err != nil {
		v.gate.hungUp.Add(1)
		return err
	}
	v.gate.begun.Add(1)
	return v.compute()
}

// listen waits for the client's first record.
func (v *visit) listen() error {
	conn, began := v.link.raw.Conn, time.Now()
	if err := conn.SetReadDeadline(began.Add(v.patience)); err != nil {
		return err
	}
	for !v.spoken() {
		n, err := conn.Read(v.said[len(v.said):cap(v.said)])
		v.said = v.said[:len(v.said)+n]
		if errors.Is(err, io.EOF) && len(v.said) == 0 {
			return errHungUp // it only looked whether the port is open
		}
		if err != nil && !v.spoken() {
			return fmt.Errorf("wait for a hello: %w", err)
		}
	}
	v.patience = max(v.patience-time.Since(began), v.gate.patience)
	return nil
}

// spoken checks whether TLS can begin with what the client sent, or refuse it.
func (v *visit) spoken() bool {
	const header = 5
	switch {
	case len(v.said) == cap(v.said), len(v.said) > 0 && v.said[0] != helloRecord:
		return true
	case len(v.said) < header:
		return false
	}
	return len(v.said) >= header+int(v.said[3])<<8+int(v.said[4])
}

// standInLine waits for the turn. The client sends nothing in that time, so a read only ends if it
// hangs up.
func (v *visit) standInLine() error {
	if err := v.gate.queue(v); err != nil {
		return err
	}
	for {
		n, err := 0, error(nil)
		if len(v.said) < cap(v.said) {
			n, err = v.link.raw.Conn.Read(v.said[len(v.said):cap(v.said)])
			v.said = v.said[:len(v.said)+n]
		} else {
			select {
			case <-v.turn:
			case <-v.link.done:
			}
		}
		select {
		case <-v.turn:
			if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
				return errHungUp
			}
			v.gate.mu.Lock() // whoever has called it has done all
			defer v.gate.mu.Unlock()
			return v.link.raw.Conn.SetReadDeadline(time.Time{})
		default:
		}
		if err != nil || v.link.closed() {
			return errHungUp
		}
	}
}

func (g *gate) queue(v *visit) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := v.link.raw.Conn.SetReadDeadline(time.Time{}); err != nil || v.in == nil {
		return errHungUp
	}
	g.moveTo(&g.line, v)
	g.callNext()
	g.crowd = g.crowd || v.in == &g.line
	return nil
}

// callNext lets the next connections have their turn. The caller holds the lock.
func (g *gate) callNext() {
	for g.turns.Len() < g.limits.Handshakes && g.line.Len() > 0 {
		v := g.line.Front().Value.(*visit)
		g.moveTo(&g.turns, v)
		close(v.turn)
		_ = v.link.raw.Conn.SetReadDeadline(time.Unix(1, 0)) // it is reading, or closed
	}
	if g.line.Len() == 0 || g.watched || g.shut {
		return
	}
	g.watched = true
	if g.watch == nil {
		g.watch = time.AfterFunc(g.patience/4, g.look)
	} else {
		g.watch.Reset(g.patience / 4)
	}
}

// muchLonger is how many times the usual pause a client may take.
const muchLonger = 4

// look throws out clients that delay others.
func (g *gate) look() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.watched = false
	if g.line.Len() == 0 {
		return
	}
	patience := max(g.patience, muchLonger*g.usual)
	for e := g.turns.Front(); e != nil; {
		v := e.Value.(*visit)
		e = e.Next()
		if !v.waits.IsZero() && time.Since(v.waits) >= patience {
			g.throwOut(v, errTooSlow)
		}
	}
	g.callNext()
}

// passed records a successful handshake.
func (g *gate) passed(v *visit) {
	g.done.Add(1)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.usual += (v.pause - g.usual) / 8
}

// leave ends a visit.
func (g *gate) leave(v *visit) {
	v.yield()
	v.forget()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.moveTo(nil, v)
	g.callNext()
	select {
	case g.left <- struct{}{}:
	default:
	}
}

// forget releases the buffer.
func (v *visit) forget() {
	if cap(v.said) == helloSize {
		hellos.Put((*[helloSize]byte)(v.said[:helloSize]))
	}
	v.said = nil
}

func (g *gate) closeAll() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.shut = true
	if g.watch != nil {
		g.watch.Stop()
	}
	for _, all := range []*list.List{&g.silent, &g.line, &g.turns} {
		for e := all.Front(); e != nil; e = e.Next() {
			e.Value.(*visit).link.close(ErrClosed)
		}
	}
}

// crowded is when a connection last had to wait in line; zero is never.
func (g *gate) crowded() time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.line.Len() > 0 {
		return time.Now()
	}
	return g.emptied
}

// compute waits for a processor.
func (v *visit) compute() error {
	select {
	case v.gate.processors <- struct{}{}:
		v.computes = true
		return nil
	case <-v.link.done:
		return net.ErrClosed
	}
}

// yield releases the processor.
func (v *visit) yield() {
	if v.computes {
		<-v.gate.processors
		v.computes = false
	}
}

// waiting records that the turn begins to wait for the client.
func (v *visit) waiting(since time.Time) {
	v.gate.mu.Lock()
	defer v.gate.mu.Unlock()
	v.waits = since
}

// waited records that the client has answered.
func (v *visit) waited(length time.Duration) {
	v.patience -= length
	v.gate.mu.Lock()
	defer v.gate.mu.Unlock()
	v.waits, v.pause = time.Time{}, max(v.pause, length)
}

// read reads for a handshake. Meanwhile others compute, and the client's time runs.
func (v *visit) read(conn net.Conn, b []byte) (n int, err error) {
	if len(v.said) > 0 {
		n = copy(b, v.said)
		v.said = v.said[:copy(v.said, v.said[n:])]
		return n, nil
	}
	v.yield()
	began := time.Now()
	v.waiting(began)
	if err = conn.SetReadDeadline(began.Add(v.patience)); err == nil {
		n, err = conn.Read(b)
	}
	v.waited(time.Since(began))
	return n, cmp.Or(err, v.compute())
}

// write writes for a handshake. The client's time only runs if the client must first make room.
func (v *visit) write(conn net.Conn, b []byte) (n int, err error) {
	v.yield()
	began := time.Now()
	if err = conn.SetWriteDeadline(began.Add(v.patience)); err == nil {
		n, err = conn.Write(b)
	}
	v.patience -= time.Since(began)
	return n, cmp.Or(err, v.compute())
}

// Handshakes counts the handshakes of a server.
type Handshakes struct {
	Waiting int    // connections that wait for their turn now
	Begun   uint64 // turns so far
	Done    uint64 // turns that led to a connection
	HungUp  uint64 // clients that gave up before their turn, so no work was done for them
}

func (g *gate) counts() Handshakes {
	g.mu.Lock()
	waiting := g.line.Len()
	g.mu.Unlock()
	return Handshakes{Waiting: waiting, Begun: g.begun.Load(), Done: g.done.Load(), HungUp: g.hungUp.Load()}
}
