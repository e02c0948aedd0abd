package guestd

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
)

// A Session is a connection to guestd. It may be used concurrently. Once it has ended, all its
// errors are [guest.ErrLost].
type Session struct {
	// Version identifies guestd's source.
	Version string

	outgoing chan []byte
	alive    context.Context // its cause is why the session has ended
	end      context.CancelCauseFunc

	mu      sync.Mutex
	last    uint32
	streams map[uint32]*stream
}

// Connect begins a session on a link, which it closes in the end, also after an error. ctx bounds
// only the greeting. If the link leads to a [Relay], wait tells that to start guestd if necessary.
func Connect(ctx context.Context, link io.ReadWriteCloser, wait bool) (*Session, error) {
	s := &Session{outgoing: make(chan []byte), streams: map[uint32]*stream{}}
	s.alive, s.end = context.WithCancelCause(context.Background())
	context.AfterFunc(s.alive, func() { link.Close() })
	greeting := []byte(magic + rand.Text()[:nonceSize])
	if wait {
		greeting[len(magic)] = waitMark
	}
	go s.write(link, slices.Concat(make([]byte, headerSize+maxPayload+1), greeting))

	stop := context.AfterFunc(ctx, func() { s.fail(context.Cause(ctx)) })
	input := bufio.NewReaderSize(link, 2*maxPayload)
	version, err := skipTo(input, greeting, VersionSize)
	if !stop() {
		return nil, context.Cause(ctx)
	}
	if err != nil {
		s.fail(err)
		return nil, s.Wait()
	}
	s.Version = string(version)
	go func() { s.fail(s.read(input)) }()
	go s.keepAlive()
	return s, nil
}

func (s *Session) fail(err error) {
	if errors.Is(err, io.EOF) || errors.As(err, new(*net.OpError)) { // these add nothing
		s.end(guest.ErrLost)
	}
	s.end(fmt.Errorf("%w: %w", guest.ErrLost, err))
}

// Wait blocks until the session ends, and returns why.
func (s *Session) Wait() error {
	<-s.alive.Done()
	return context.Cause(s.alive)
}

// flushLimit bounds the sending of a last frame to a guest that may be stalled.
const flushLimit = time.Second

// Close ends the session and its calls.
func (s *Session) Close() error {
	select {
	case s.outgoing <- nil: // the frame before it has been written
	case <-s.alive.Done():
	case <-time.After(flushLimit):
	}
	s.fail(errors.New("the session was closed"))
	return nil
}

func (s *Session) write(link io.Writer, data []byte) {
	for data != nil {
		if _, err := link.Write(data); err != nil {
			s.fail(err)
			return
		}
		select {
		case data = <-s.outgoing:
		case <-s.alive.Done():
			return
		}
	}
}

// read hands each frame to its stream. It never blocks on one, so a slow call delays no other.
func (s *Session) read(input io.Reader) error {
	for {
		f, err := readFrame(input)
		if err != nil {
			return err
		}
		s.mu.Lock()
		to := s.streams[f.call]
		s.mu.Unlock()
		if to == nil { // it was abandoned
			continue
		}
		if err := to.deliver(f); err != nil {
			return err
		}
	}
}

// Ping returns when guestd has answered.
func (s *Session) Ping(ctx context.Context) error {
	st := s.open()
	defer st.forget()
	if err := st.send(ctx, frame{kind: kindPing}); err != nil {
		return err
	}
	_, err := st.receive(ctx)
	return err
}

// keepAlive ends a session whose guest is silent for as long as SSH would wait.
func (s *Session) keepAlive() {
	const every = guest.DeadAfter / 4
	for {
		select {
		case <-s.alive.Done():
			return
		case <-time.After(every):
		}
		ctx, cancel := context.WithTimeoutCause(s.alive, guest.DeadAfter-every, fmt.Errorf("no answer for %v", guest.DeadAfter))
		if err := s.Ping(ctx); err != nil {
			s.fail(err)
		}
		cancel()
	}
}

// A stream has the frames of one call or ping.
type stream struct {
	*Session
	number uint32

	mu      sync.Mutex
	inbox   []frame
	allowed int           // bytes of data that the guest may still send
	unacked int           // bytes of input for which it has sent no credit
	lingers bool          // the guest has said so
	ended   bool          // its last frame is in the inbox, or was
	arrived chan struct{} // signalled when the inbox has grown
}

func (s *Session) open() *stream {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last++
	st := &stream{Session: s, number: s.last, allowed: window, arrived: make(chan struct{}, 1)}
	s.streams[st.number] = st
	return st
}

func (st *stream) forget() {
	st.Session.mu.Lock()
	defer st.Session.mu.Unlock()
	delete(st.streams, st.number)
}

// deliver queues a frame of the guest, unless that exceeds what the guest may send.
func (st *stream) deliver(f frame) error {
	st.mu.Lock()
	defer st.mu.Unlock()
	valid := !st.ended
	switch f.kind {
	case kindOutput, kindErrors, kindReply:
		st.allowed -= len(f.payload)
	case kindCredit:
		st.unacked -= f.number()
		valid = valid && f.number() > 0
	case kindLingers:
		valid, st.lingers = valid && !st.lingers, true
	case kindExit, kindPing:
		st.ended = true
	default:
		valid = false
	}
	if !valid || st.allowed < 0 || st.unacked < 0 {
		return fmt.Errorf("%w: it sent an unexpected frame of kind %q", errProtocol, f.kind)
	}
	st.inbox = append(st.inbox, f)
	select {
	case st.arrived <- struct{}{}:
	default:
	}
	return nil
}

// receive returns the next frame. Those that arrived before the session ended still count.
func (st *stream) receive(ctx context.Context) (frame, error) {
	for lost := false; ctx.Err() == nil; {
		st.mu.Lock()
		if len(st.inbox) > 0 {
			f := st.inbox[0]
			st.inbox[0], st.inbox = frame{}, st.inbox[1:]
			st.mu.Unlock()
			return f, nil
		}
		st.mu.Unlock()
		if lost {
			return frame{}, st.Wait()
		}
		select {
		case <-st.arrived:
		case <-st.alive.Done():
			lost = true
		case <-ctx.Done():
		}
	}
	return frame{}, context.Cause(ctx)
}

func (st *stream) send(ctx context.Context, f frame) error {
	st.mu.Lock()
	switch f.kind {
	case kindInput:
		st.unacked += len(f.payload)
	case kindCredit:
		st.allowed += f.number()
	}
	st.mu.Unlock()
	f.call = st.number
	select {
	case st.outgoing <- f.encode():
		return nil
	case <-st.alive.Done():
		return st.Wait()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// abandon ends a call early. Its processes continue.
func (st *stream) abandon() {
	defer st.forget()
	sent := make(chan struct{})
	go func() { // outlasts a stalled guest
		defer close(sent)
		_ = st.send(st.alive, frame{kind: kindClose}) // the end of a session also ends its calls
	}()
	select {
	case <-sent:
	case <-time.After(flushLimit):
	}
}
