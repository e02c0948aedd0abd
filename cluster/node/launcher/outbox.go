package launcher

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// outbox holds what the cluster does not know yet: the newest report of each instance. So its size
// is bounded by the number of instances. It keeps everything while there is no connection. A new
// session begins with the inventory and the node's status.
//
// Routine news of a start is held back briefly, because the end of a quick start replaces it.
type outbox struct {
	wake chan struct{}
	hold time.Duration

	mu       sync.Mutex
	online   bool
	all      bool            // every controller needs the inventory
	asked    []ssntp.ID      // only these controllers asked for it
	status   bool            // the node's status has to be sent
	missing  map[string]bool // subnets whose paths the node has to ask for
	order    []string        // instances with something to report now
	queued   map[string]bool // those in order
	held     []string        // instances with something to report at the release
	holding  bool            // a release is scheduled
	states   map[string]payload.InstanceReport
	progress map[string]payload.Progress
	traces   []payload.Trace // of received commands; sent after a report or a release
	released bool            // the traces may be sent
}

// holdTime is how long routine reports are delayed, before time scaling, so that a quick start
// produces a single report.
const holdTime = 100 * time.Millisecond

func newOutbox(hold time.Duration) *outbox {
	return &outbox{
		wake:     make(chan struct{}, 1),
		hold:     hold,
		missing:  map[string]bool{},
		queued:   map[string]bool{},
		states:   map[string]payload.InstanceReport{},
		progress: map[string]payload.Progress{},
	}
}

// maxAsked bounds how many controllers can wait for an inventory of their own. Beyond that, all of
// them get it.
const maxAsked = 8

func (o *outbox) connected(resumed bool) {
	o.change(func() {
		o.online = true
		if !resumed {
			o.all, o.status, o.asked = true, true, nil
		}
	})
}

func (o *outbox) disconnected() { o.change(func() { o.online = false }) }

func (o *outbox) requested(by ssntp.ID) {
	o.change(func() {
		if o.asked = append(o.asked, by); len(o.asked) > maxAsked {
			o.all, o.asked = true, nil
		}
	})
}

// missingPaths asks for the paths of subnets.
func (o *outbox) missingPaths(subnets []string) {
	o.change(func() {
		for _, id := range subnets {
			o.missing[id] = true
		}
	})
}

// maxTraces bounds how many traces wait. The oldest are dropped.
const maxTraces = 256

func (o *outbox) traced(way payload.Trace) {
	o.holdBack("", func() {
		o.traces = append(o.traces, way)
		o.traces = o.traces[max(0, len(o.traces)-maxTraces):]
	})
}

// inventoryChanged sends the inventory to all controllers.
func (o *outbox) inventoryChanged() { o.change(func() { o.all, o.asked = true, nil }) }

func (o *outbox) statusChanged() { o.change(func() { o.status = true }) }

// report replaces an instance's waiting report, and drops its progress, which is outdated.
func (o *outbox) report(report payload.InstanceReport) {
	replace := func() {
		o.states[report.Instance] = report
		delete(o.progress, report.Instance)
	}
	if report.State == cluster.Starting && report.Reason == "" && report.Restarts == 0 && !report.ImageVolumes.Exist() {
		o.holdBack(report.Instance, replace)
		return
	}
	o.change(func() {
		replace()
		o.queue(report.Instance)
		o.released = true
	})
}

func (o *outbox) step(p payload.Progress) {
	o.holdBack(p.Instance, func() { o.progress[p.Instance] = p })
}

// holdBack makes a change that is sent at the next release. instance is empty for a trace.
func (o *outbox) holdBack(instance string, change func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if instance != "" && !o.has(instance) {
		o.held = append(o.held, instance)
	}
	change()
	if !o.holding {
		o.holding = true
		time.AfterFunc(o.hold, o.release)
	}
}

func (o *outbox) release() {
	o.change(func() {
		for _, instance := range o.held {
			o.queue(instance)
		}
		o.held, o.holding, o.released = nil, false, true
	})
}

// has reports whether there is something to report of an instance.
func (o *outbox) has(instance string) bool {
	_, state := o.states[instance]
	_, progress := o.progress[instance]
	return state || progress
}

func (o *outbox) queue(instance string) {
	if !o.queued[instance] && o.has(instance) {
		o.queued[instance] = true
		o.order = append(o.order, instance)
	}
}

func (o *outbox) change(f func()) {
	o.mu.Lock()
	f()
	o.mu.Unlock()
	signal(o.wake)
}

// message sends one thing.
type message func(ctx context.Context) error

// toAll is a frame for every controller.
func (l *Launcher) toAll(operand ssntp.Operand, body any) message {
	return func(ctx context.Context) error { return l.link.send(ctx, operand, ssntp.ID{}, body) }
}

// nextMessage takes the most urgent message; nil when there is none, or no connection.
func (l *Launcher) nextMessage() message {
	o := l.outbox
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case !o.online:
		return nil
	case o.all:
		o.all = false
		return func(ctx context.Context) error { return l.sendInventory(ctx, ssntp.ID{}) }
	case o.status:
		o.status = false
		return l.sendStatus
	case len(o.asked) > 0:
		to := o.asked[0]
		o.asked = o.asked[1:]
		return func(ctx context.Context) error { return l.sendInventory(ctx, to) }
	case len(o.missing) > 0:
		lacking := slices.Sorted(maps.Keys(o.missing))
		clear(o.missing)
		return l.toAll(ssntp.RequestPaths, payload.RequestPaths{Subnets: lacking})
	case len(o.order) > 0:
		return l.toAll(o.nextInstance())
	case len(o.traces) > 0 && o.released:
		traces := o.traces
		o.traces = nil
		return l.toAll(ssntp.TraceReport, payload.TraceReport{Traces: traces})
	}
	o.released = false
	return nil
}

func (o *outbox) nextInstance() (operand ssntp.Operand, body any) {
	id := o.order[0]
	if state, found := o.states[id]; found {
		operand, body = ssntp.InstanceState, state
		delete(o.states, id)
	} else {
		operand, body = ssntp.Progress, o.progress[id]
		delete(o.progress, id)
	}
	if !o.has(id) {
		o.order = o.order[1:]
		delete(o.queued, id)
	}
	return operand, body
}

// gatherTime is the pause after sending, in which the next reports gather for one write.
const gatherTime = 10 * time.Millisecond

// deliver sends messages until ctx ends.
func (l *Launcher) deliver(ctx context.Context) {
	for {
		sent := false
		for send := l.nextMessage(); send != nil; send = l.nextMessage() {
			if err := send(ctx); err != nil && ctx.Err() == nil {
				l.logger.Warn("cannot send a report; the next one replaces it", "error", err)
			}
			sent = true
		}
		if sent {
			time.Sleep(gatherTime)
		}
		select {
		case <-ctx.Done():
			return
		case <-l.outbox.wake:
		}
	}
}
