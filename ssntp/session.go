package ssntp

import (
	"fmt"
	"time"
)

// session is one side of the conversation between two processes: what has yet
// to be acknowledged and what has arrived. It outlives connections. It is a
// pure state machine: no goroutines, no sockets, no clock.
//
// The queue holds frames base … base+count-1:
//
//	base            next              top
//	 |  in flight    |  sent before,   |  never sent
//	 |  on this      |  to be sent     |
//	 |  connection   |  again          |
type session struct {
	self   ID
	limits *Limits

	queue  queue
	base   uint64 // number of the first frame in the queue
	next   uint64 // first frame not yet sent on this connection
	top    uint64 // first frame never sent
	bytes  int    // of all frames in the queue
	flight int    // of frames base … next-1

	windowFrames int // how much the other side accepts before its handler has finished
	windowBytes  int

	waiting map[slot]uint64 // droppable frames that were never sent

	received uint64 // last frame that arrived
	consumed uint64 // last frame that our handler has finished
	told     uint64 // last acknowledgement written on this connection
	held     int    // bytes arrived and not consumed
	toldHeld int    // bytes consumed and not yet acknowledged
	stale    int    // frames still to be consumed from before a restart of the numbering
}

// slot identifies a droppable frame that waits.
type slot struct {
	operand             Operand
	source, destination ID
}

func slotOf(f *Frame) slot { return slot{f.Operand, f.Source, f.Destination} }

func newSession(self ID, limits *Limits) session {
	return session{self: self, limits: limits, base: 1, next: 1, top: 1}
}

// push queues a frame. errQueueFull changes nothing.
func (s *session) push(f Frame, droppable bool) error {
	if droppable && s.replace(&f) {
		return nil
	}
	if s.full(&f) {
		return errQueueFull
	}
	if droppable {
		if s.waiting == nil {
			s.waiting = make(map[slot]uint64)
		}
		s.waiting[slotOf(&f)] = s.base + uint64(s.queue.count)
	}
	*s.queue.next() = f
	s.bytes += f.size()
	return nil
}

// replace replaces a waiting frame; false if there is none.
func (s *session) replace(f *Frame) bool {
	number, ok := s.waiting[slotOf(f)]
	if !ok || number < s.top {
		return false
	}
	old := s.queue.at(int(number - s.base))
	s.bytes += f.size() - old.size()
	*old = *f
	return true
}

// full says whether there is no room for a frame.
func (s *session) full(f *Frame) bool {
	return s.queue.count >= s.limits.QueueFrames || s.queue.count > 0 && s.bytes+f.size() > s.limits.QueueBytes
}

// unsent says whether any frame has yet to be sent on this connection.
func (s *session) unsent() bool { return s.next < s.base+uint64(s.queue.count) }

// alone says whether the newest frame is small and the only one to write, and the other side has
// acknowledged all but one of the earlier ones. Then it is a question or an answer, and not part of
// a stream, which is faster when frames are collected.
func (s *session) alone() bool {
	return s.queue.count <= 2 && s.next+1 == s.base+uint64(s.queue.count) && s.bytes <= aloneBytes
}

const aloneBytes = 8 << 10

// roomy says whether senders that wait for room should try again. That needs a quarter of the
// queue, so that they are not woken for every frame.
func (s *session) roomy() bool {
	return s.queue.count <= s.limits.QueueFrames*3/4 && s.bytes <= s.limits.QueueBytes*3/4
}

// take appends the frames that may be sent now, until the buffer has enough bytes. Every frame
// carries the latest acknowledgement.
func (s *session) take(buf []byte, enough int, now time.Time) []byte {
	end := s.base + uint64(s.queue.count)
	for len(buf) < enough && s.next < end {
		f := s.queue.at(int(s.next - s.base))
		size := f.size()
		if s.flight > 0 && (int(s.next-s.base) >= s.windowFrames || s.flight+size > s.windowBytes) {
			break
		}
		buf = f.appendHeader(buf, s.next, s.consumed, s.self, now)
		buf = append(buf, f.Payload...)
		s.flight += size
		if s.next++; s.next > s.top {
			s.sentFirst(f)
		}
		s.acknowledged()
	}
	return buf
}

// sentFirst records that a frame was sent for the first time. It may have arrived, so it cannot be
// replaced any more.
func (s *session) sentFirst(f *Frame) {
	s.top = s.next
	if len(s.waiting) == 0 {
		return
	}
	if where := slotOf(f); s.waiting[where] < s.top {
		delete(s.waiting, where)
	}
}

// takeAck appends an acknowledgement without a frame, which is also the heartbeat.
func (s *session) takeAck(buf []byte, now time.Time) []byte {
	f := Frame{Operand: heartbeat}
	buf = f.appendHeader(buf, 0, s.consumed, s.self, now)
	s.acknowledged()
	return buf
}

func (s *session) acknowledged() { s.told, s.toldHeld = s.consumed, 0 }

// ackOpen says whether something consumed was not acknowledged yet.
func (s *session) ackOpen() bool { return s.consumed > s.told }

// ackDue says whether that is so much that the other side might soon have to wait.
func (s *session) ackDue() bool {
	return s.ackOpen() && (int(s.consumed-s.told) >= s.limits.WindowFrames/4 || s.toldHeld >= s.limits.WindowBytes/4)
}

// receive registers a numbered frame. It returns false for a frame that has already arrived on an
// earlier connection.
func (s *session) receive(number uint64, size int) (fresh bool, err error) {
	if number <= s.received {
		return false, nil
	}
	if number != s.received+1 {
		return false, fmt.Errorf("%w: message %d after %d", ErrInvalidFrame, number, s.received)
	}
	ahead := int(s.received - s.consumed)
	if ahead > 0 && s.stale == 0 && (ahead >= s.limits.WindowFrames || s.held+size > s.limits.WindowBytes) {
		return false, fmt.Errorf("%w: message %d overruns the window", ErrInvalidFrame, number)
	}
	s.received = number
	s.held += size
	return true, nil
}

// consume records that the handler has finished a number of frames.
func (s *session) consume(frames, bytes int) {
	s.held -= bytes
	old := min(frames, s.stale)
	s.stale -= old
	s.consumed += uint64(frames - old)
	s.toldHeld += bytes
}

// acknowledge removes the frames that the other side has acknowledged, and reports whether there
// were any. They may include frames that this connection has yet to repeat, because a peer that
// renews its connection keeps receiving on the old one after its hello.
func (s *session) acknowledge(number uint64) (bool, error) {
	if number < s.base {
		return false, nil
	}
	if number >= s.top {
		return false, fmt.Errorf("%w: acknowledges message %d, the last one sent is %d", ErrInvalidFrame, number, s.top-1)
	}
	for ; s.base <= number; s.base++ {
		size := s.queue.at(0).size()
		s.bytes -= size
		if s.base < s.next {
			s.flight -= size
		}
		s.queue.pop()
	}
	s.next = max(s.next, s.base)
	return true, nil
}

// resume continues on a new connection with a peer that has received our frames up to a number.
// Acknowledgements of later frames may have overtaken its hello on the old connection.
func (s *session) resume(received uint64) error {
	if received >= s.top {
		return fmt.Errorf("%w: the peer claims to have message %d, but the last one sent is %d", ErrInvalidFrame, received, s.top-1)
	}
	s.next = max(received+1, s.base)
	s.flight = 0
	for i := range int(s.next - s.base) {
		s.flight += s.queue.at(i).size()
	}
	s.told = 0
	return nil
}

// clear empties the queue and returns what was in it.
func (s *session) clear() []Frame {
	left := make([]Frame, s.queue.count)
	for i := range left {
		left[i] = *s.queue.at(i)
	}
	s.base += uint64(len(left))
	s.next, s.top = s.base, s.base
	s.queue, s.waiting, s.bytes, s.flight = queue{}, nil, 0, 0
	return left
}

// restart begins a new numbering with a peer that does not know the old one. Unacknowledged frames
// stay queued.
func (s *session) restart() {
	shift := s.base - 1
	for where := range s.waiting {
		if s.waiting[where] >= s.top {
			s.waiting[where] -= shift
		} else {
			delete(s.waiting, where)
		}
	}
	s.base, s.next, s.top = 1, 1, s.top-shift
	s.flight = 0
	s.stale += int(s.received - s.consumed)
	s.received, s.consumed, s.told, s.toldHeld = 0, 0, 0, 0
}

// discard removes frames from the queue. Call it only directly after restart.
func (s *session) discard(expired func(Frame) bool) {
	frames := s.clear()
	s.base, s.next, s.top = 1, 1, 1
	for _, f := range frames {
		if !expired(f) {
			*s.queue.next() = f
			s.bytes += f.size()
		}
	}
}
