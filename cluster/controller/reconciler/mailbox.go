package reconciler

import (
	"context"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// message is what the link tells the reconciler.
type message struct {
	link    linkChange
	resumed bool
	frame   ssntp.Frame
	report  *payload.InstanceReport // the frame's, when it is one
	came    time.Time
}

type linkChange int

const (
	linkSame linkChange = iota
	linkUp
	linkDown
)

// mailboxSize bounds how many messages wait; senders block beyond it. It is far above what the
// scheduler queues for a controller, because a frame that the scheduler drops is missed only when
// its answer is overdue.
const mailboxSize = 1 << 16

// mailbox brings messages to the goroutine of Run in the order in which they came. A newer report
// of the same instance replaces one that still waits, unless a message that both may depend on came
// in between. So thousands of reports that arrive while the store is busy need few transactions.
type mailbox struct {
	wake   chan struct{} // holds a token when messages wait
	room   chan struct{} // holds a token when there is room again
	closed chan struct{}
	once   sync.Once

	mu      sync.Mutex
	waiting []message
	taken   uint64           // messages before the first that waits
	newest  map[topic]uint64 // by topic, the number of the message that a newer one may replace
}

// topic groups the messages of which only the newest counts.
type topic struct {
	node     ssntp.ID
	instance string // empty: a sign of life
}

func newMailbox() *mailbox {
	return &mailbox{
		wake: make(chan struct{}, 1), room: make(chan struct{}, 1), closed: make(chan struct{}), newest: map[topic]uint64{},
	}
}

// post adds a message. It blocks while the mailbox is full, until ctx ends or Run has returned.
func (b *mailbox) post(ctx context.Context, m message) {
	for !b.put(m) {
		select {
		case <-b.room:
		case <-b.closed:
			return
		case <-ctx.Done():
			return
		}
	}
	token(b.wake)
}

// put reports whether there was room.
func (b *mailbox) put(m message) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	about, replaces, passes := m.about()
	if number, found := b.newest[about]; found && replaces && number >= b.taken {
		m.came = b.waiting[number-b.taken].came
		b.waiting[number-b.taken] = m
		return true
	}
	if len(b.waiting) >= mailboxSize {
		return false
	}
	if !passes {
		clear(b.newest)
	}
	if replaces {
		b.newest[about] = b.taken + uint64(len(b.waiting))
	}
	m.came = time.Now()
	b.waiting = append(b.waiting, m)
	return true
}

// behind is how long the oldest message has waited; 0 when none waits.
func (b *mailbox) behind(now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.waiting) == 0 {
		return 0
	}
	return max(0, now.Sub(b.waiting[0].came))
}

// take returns the next message; false when none waits.
func (b *mailbox) take() (message, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.waiting) == 0 {
		return message{}, false
	}
	m := b.waiting[0]
	b.waiting[0] = message{}
	b.waiting = b.waiting[1:]
	b.taken++
	if len(b.waiting) == 0 {
		clear(b.newest)
		b.waiting = nil
	} else {
		token(b.wake)
	}
	token(b.room)
	return m, true
}

// token puts a token into a channel that has room for one.
func token(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (b *mailbox) close() { b.once.Do(func() { close(b.closed) }) }

// about reports the topic of a message, whether it replaces an earlier message of that topic, and
// whether later messages may overtake it. Nothing overtakes an inventory, or a node that comes or
// goes.
func (m message) about() (about topic, replaces, passes bool) {
	about.node = m.frame.Source
	switch m.frame.Operand {
	case ssntp.InstanceState:
		if m.report == nil {
			return about, false, false
		}
		about.instance = m.report.Instance
		return about, about.instance != "", true
	case ssntp.Statistics, ssntp.Progress:
		return about, true, true
	case ssntp.Ready, ssntp.Full, ssntp.Maintenance, ssntp.Placed, ssntp.PlacementFailure, ssntp.RequestPaths:
		return about, false, true
	}
	return about, false, false
}
