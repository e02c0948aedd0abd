package launcher

import (
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// command is what the controller wants of an instance.
type command struct {
	want       cluster.Desired
	generation uint64
	grace      time.Duration  // stop
	start      *payload.Start // start
	refused    *refusal       // start
	removal    payload.Delete
}

// event is what an owner has to know.
type event struct {
	command
	changed    bool                           // the carrier may have changed
	engineBack bool                           // the engine answers again
	heard      bool                           // the guest has asked for its address
	recheck    bool                           // the reason of an active instance may have changed
	volumes    map[string]payload.VolumeOrder // changes of volumes, the newest of each
	calls      []func()                       // to run in the owner's goroutine, for the task that holds the instance
}

// mailbox merges all events since the owner last looked into one, so its size is bounded.
type mailbox struct {
	wake   chan struct{}
	resume func() // gives a parked owner a goroutine

	mu     sync.Mutex
	parked bool    // the owner has no goroutine
	latest command // the newest command
	start  command // the newest start, because a later stop does not carry the recipe
	rest   event
}

func newMailbox(resume func()) *mailbox {
	return &mailbox{wake: make(chan struct{}, 1), resume: resume}
}

func (b *mailbox) put(m event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if m.want != "" && (b.latest.want == "" || newerCommand(m.command, b.latest)) {
		b.latest = m.command
	}
	if m.start != nil && (b.start.start == nil || newerCommand(m.command, b.start)) {
		b.start = m.command
	}
	b.rest.changed = b.rest.changed || m.changed
	b.rest.engineBack = b.rest.engineBack || m.engineBack
	b.rest.heard = b.rest.heard || m.heard
	b.rest.recheck = b.rest.recheck || m.recheck
	b.rest.calls = append(b.rest.calls, m.calls...)
	for _, order := range m.volumes {
		b.rest.volumes = newest(b.rest.volumes, order)
	}
	signal(b.wake)
	if b.parked {
		b.parked = false
		b.resume()
	}
}

// park reports whether the box is empty. If so, the owner's goroutine must end, and the next event
// starts a new one.
func (b *mailbox) park() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.parked = len(b.wake) == 0
	return b.parked
}

// take empties the box. The commands are in the order in which to follow them.
func (b *mailbox) take() (wishes []command, rest event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.start.want != "" {
		wishes = append(wishes, b.start)
	}
	if b.latest.want != "" && b.latest.start == nil {
		wishes = append(wishes, b.latest)
	}
	rest = b.rest
	b.latest, b.start, b.rest = command{}, command{}, event{}
	return wishes, rest
}

// maxChanges bounds how many volume changes wait for an instance. The controller repeats the
// others.
const maxChanges = 4 * cluster.MaxVolumesPerInstance

// newest adds a volume change, or replaces an older one of the same volume.
func newest(all map[string]payload.VolumeOrder, order payload.VolumeOrder) map[string]payload.VolumeOrder {
	if all == nil {
		all = map[string]payload.VolumeOrder{}
	}
	before, known := all[order.Volume.ID]
	if known && before.Change.Revision < order.Change.Revision || !known && len(all) < maxChanges {
		all[order.Volume.ID] = order
	}
	return all
}

func newerCommand(a, b command) bool {
	m := machine{want: b.want, generation: b.generation}
	return m.newer(a.want, a.generation)
}
