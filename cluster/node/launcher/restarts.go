package launcher

import (
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/wait"
)

// restarts counts how often the node has restarted an instance by itself since the last start that
// was asked for.
type restarts struct {
	policy cluster.ExitPolicy
	count  int // on disk
	// restarts after short runs, without a steady run in between; on disk
	inARow int

	underway bool          // the last end is counted, and the next start follows it
	pause    time.Duration // before that start; its end is on disk
	end      string        // why the last run ended, from the driver
}

// steady is how long a run must last for the pauses to begin anew.
const steady = time.Minute

// Pauses before restarts grow with each short run; the first restart has none. They never end,
// because a service that gives up overnight helps nobody.
const (
	firstPause = time.Second
	lastPause  = time.Minute
)

// pauseOf is the pause before a restart. It is shorter after an interruption, which is not the
// instance's fault.
func pauseOf(row int, interrupted bool) time.Duration {
	longest := lastPause
	if interrupted {
		longest = maxBackoff
	}
	if row < 2 {
		return 0
	}
	return wait.Backoff(firstPause, longest, row-2)
}

// startsAgain says whether the carrier has ended and will be restarted.
func (m *machine) startsAgain() bool {
	c := m.carrier
	return c.Condition == driver.Ended && c.Generation == m.generation && !m.once() && m.halt == notHalted &&
		(c.Interrupted || m.restarts.policy.Restarts(c.ExitCode))
}

// once says whether the program must start at most once in a generation.
func (m *machine) once() bool { return m.restarts.policy == cluster.RunOnce }

// interruption says why a program that runs once has no result although it may have started. It is
// empty if the program was not launched, still runs, or has exited. The carrier must be known.
func (m *machine) interruption() string {
	switch {
	case !m.launched, m.isActive(), m.settled == cluster.Exited:
		return ""
	case m.lastTry != "":
		return m.lastTry
	case m.carrier.Condition == driver.Ended && m.carrier.Reason != "":
		return m.carrier.Reason
	case m.carrier.Condition == driver.Created:
		return "it ended without a result, because its start was interrupted"
	}
	return "it ended without a result"
}

// pausing counts an end that leads to a restart, once, and says whether the restart has to wait.
func (m *machine) pausing() bool {
	r, c := &m.restarts, m.carrier
	if m.startsAgain() && !r.underway {
		if c.Finished.Sub(c.Started) >= steady {
			r.inARow = 0
		}
		r.count, r.inARow, r.underway, r.end = r.count+1, r.inARow+1, true, c.Reason
		r.pause = pauseOf(r.inARow, c.Interrupted)
	}
	return r.pause > 0
}

// retriesForever says whether a failing start is retried without limit: the instance has run
// before, so the obstacle may pass.
func (r *restarts) retriesForever() bool { return r.underway && r.policy.Restarts(nil) }

// restarting says why the last run ended and when the next one begins.
func (m *machine) restarting() string {
	r, end := &m.restarts, m.restarts.end
	if m.startsAgain() {
		end = m.carrier.Reason
	}
	if end == "" {
		end = "it ended"
	}
	if r.pause == 0 {
		return end + "; starts again now"
	}
	return end + "; starts again in " + strings.Replace(max(time.Second, r.pause.Round(time.Second)).String(), "m0s", "m", 1)
}

// keepRestarts records what a later launcher has to know.
func (r *record) keepRestarts(now *restarts) {
	r.Restarts, r.Row = now.count, now.inARow
	switch {
	case !now.underway:
		r.Again = time.Time{}
	case r.Again.IsZero():
		r.Again = time.Now().Add(now.pause).UTC()
	}
}

// keptRestarts continues where the earlier launcher stopped, also within a pause.
func (r *record) keptRestarts() restarts {
	kept := restarts{policy: r.Spec.OnExit, count: r.Restarts, inARow: r.Row, underway: !r.Again.IsZero()}
	if kept.underway {
		kept.pause = min(max(0, time.Until(r.Again)), lastPause) // the clock may have been set back
	}
	return kept
}
