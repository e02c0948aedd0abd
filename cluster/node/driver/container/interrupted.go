package container

import (
	"context"
	"sync"
	"time"

	"github.com/docker/docker/api/types/events"

	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// interrupted decides whether an ended container ended by itself. If an engine is killed during a
// start, the next engine finds the container running and reports that it started then, which is
// before that engine accepts calls.
func (d *Driver) interrupted(ctx context.Context, status driver.Status, outOfMemory bool) (bool, error) {
	if d.seen.killed(status) {
		return true, nil
	}
	if outOfMemory || d.seen.cutOff(status) {
		return !outOfMemory, nil
	}
	engine, restored, err := d.engineStarted(ctx)
	if err != nil || engine.IsZero() {
		return false, err
	}
	if status.Started.After(restored.Add(-slack)) {
		d.seen.change(status.ID, func(o *observed) { o.finished = status.Finished })
		return false, nil
	}
	survives, err := d.liveRestore(ctx)
	return ending{
		finished: status.Finished, code: *status.ExitCode,
		engine: engine, broken: d.seen.broken(), survives: survives,
		reported: d.seen.of(status.ID).finished.Equal(status.Finished),
	}.interrupted(), err
}

// slack covers the resolution of the kernel's process times.
const slack = 50 * time.Millisecond

// ending is what is known of the end of a container that an earlier engine started.
type ending struct {
	finished time.Time
	code     int
	engine   time.Time // when the present engine was started
	// when the event stream of an earlier engine broke; zero if nobody saw it
	broken   time.Time
	survives bool // containers outlive the engine (live-restore)
	reported bool // the earlier engine has reported this end to the driver
}

// interrupted applies these rules. A container that ended under the engine that started it ended by
// itself, unless somebody other than this driver was seen to kill it, such as an engine that shuts
// down. Without live-restore, no container outlives its engine: the engine stops all of them when
// it shuts down, and after a crash the next engine stops those that still run. So a container that
// finished
//
//   - under the present engine was ended by the engine;
//   - after the event stream broke was ended by the earlier engine, or while there was none;
//   - at another time, or when nobody saw the break: the exit code decides. 143 and 137 are the
//     signals that an engine sends when it shuts down. 255 is unknown, as after a power loss.
//
// These times are imprecise, so the exit code also decides if the earlier engine reported the end.
// With live-restore only 255 means that the machine went down.
func (e ending) interrupted() bool {
	switch {
	case e.survives:
		return e.code == 255
	case e.reported: // the exit code decides
	case e.finished.After(e.engine):
		return true
	case !e.broken.IsZero() && e.finished.After(e.broken.Add(-slack)):
		return true
	}
	return e.code == 143 || e.code == 137 || e.code == 255
}

// observedEnds records from the engine's events which instances did not end by themselves. An
// engine that shuts down reports the signals that it sends; one that crashes only breaks the
// stream. The zero value is ready.
type observedEnds struct {
	mu        sync.Mutex
	brokenAt  time.Time
	instances map[string]observed
}

// observed is what is known of an instance; zero times are unknown.
type observed struct {
	kill time.Time // last signal from somebody else
	// last time that this driver stopped the instance; to is zero while it lasts
	from, to time.Time
	cut      time.Time // a start that the engine did not answer
	finished time.Time // an end that was reported by the engine that started the run
	// the end for which the kernel's log was read, and what that said
	judged      time.Time
	outOfMemory bool
	// a cached memory reservation, and its container; see reservationOf
	inspected string
	reserved  int64
}

// change changes what is known of an instance.
func (s *observedEnds) change(id string, how func(*observed)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.instances[id]
	how(&known)
	if s.instances == nil {
		s.instances = map[string]observed{}
	}
	if s.instances[id] = known; known == (observed{}) {
		delete(s.instances, id)
	}
}

// asked records that this driver is stopping the instance until done is called. Signals in between
// are the driver's own.
func (s *observedEnds) asked(id string) (done func()) {
	s.change(id, func(o *observed) { o.from, o.to = time.Now().Round(0), time.Time{} })
	return func() {
		s.change(id, func(o *observed) {
			if !o.from.IsZero() {
				o.to = time.Now().Round(0)
			}
		})
	}
}

// event takes an event of the stream. Its time and the driver's come from the same clock.
func (s *observedEnds) event(id string, message events.Message) {
	at := time.Unix(0, message.TimeNano)
	s.change(id, func(o *observed) {
		switch message.Action {
		case events.ActionKill:
			if o.from.IsZero() || at.Before(o.from) || !o.to.IsZero() && at.After(o.to) {
				o.kill = at
			}
		case events.ActionStart:
			// of a new run; the event may arrive when that run is already being stopped
			if o.kill.Before(at) {
				o.kill = time.Time{}
			}
			if !o.to.IsZero() && o.to.Before(at) {
				o.from, o.to = time.Time{}, time.Time{}
			}
		case events.ActionDestroy:
			*o = observed{}
		}
	})
}

// started records the result of a start by this driver.
func (s *observedEnds) started(id string, begun time.Time, answered bool) {
	if answered {
		begun = time.Time{}
	}
	s.change(id, func(o *observed) { o.cut = begun })
}

func (s *observedEnds) of(id string) observed {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.instances[id]
}

// cutOff says whether the engine went down during the start of this run. The next engine then ended
// the run, and may report that it began the run itself.
func (s *observedEnds) cutOff(status driver.Status) bool {
	cut := s.of(status.ID).cut
	return !cut.IsZero() && status.Started.After(cut.Add(-slack))
}

func (s *observedEnds) breakAt(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.brokenAt = at
}

func (s *observedEnds) broken() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.brokenAt
}

// killed says whether somebody else killed this run.
func (s *observedEnds) killed(status driver.Status) bool {
	return s.of(status.ID).kill.After(status.Started)
}

// stopped says whether this driver was stopping this run when it ended.
func (s *observedEnds) stopped(status driver.Status) bool {
	from := s.of(status.ID).from
	return from.After(status.Started) && status.Finished.After(from)
}
