package launcher

import (
	"cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

func (m *machine) isActive() bool {
	return m.carrier.Condition == driver.Running && m.carrier.Generation == m.generation
}

func (m *machine) isExited() bool {
	c := m.carrier
	return c.Condition == driver.Ended && c.Generation == m.generation && !c.Interrupted && !m.startsAgain() && m.halt == notHalted
}

// settle notes a lasting state. It outlives the launcher, so that a one-shot instance does not run
// again after its carrier was removed, and so that an instance keeps its state while its engine is
// down.
func (m *machine) settle() {
	switch state := m.state(); state {
	case cluster.Active, cluster.Stopped, cluster.Exited:
		m.settled, m.lastTry = state, ""
	}
	if m.isActive() {
		m.ran, m.restarts.underway, m.restarts.pause = m.boot, false, 0
	}
	if m.halt == halted && (m.isActive() || m.want == cluster.WantStopped) {
		m.halt = notHalted
	}
}

// state is the reported state.
func (m *machine) state() cluster.State {
	switch {
	case m.gone:
		return cluster.Gone
	case m.want == cluster.WantDeleted:
		return cluster.Deleting
	case m.want == cluster.WantStopped:
		return m.stoppedState()
	case m.failure != "":
		return cluster.Failed
	case m.isActive(), m.carrier.Condition == "" && m.settled == cluster.Active:
		return cluster.Active
	case m.settled == cluster.Exited, m.isExited():
		return cluster.Exited
	}
	return cluster.Starting
}

// finished reports whether an instance that runs once has ended. The controller may then give its
// address to another instance.
func (m *machine) finished() bool {
	state := m.state()
	return m.once() && (state == cluster.Exited || state == cluster.Stopped || state == cluster.Failed)
}

func (m *machine) stoppedState() cluster.State {
	switch {
	case m.settled == cluster.Stopped && m.carrier.Condition != driver.Running:
		return cluster.Stopped
	case m.carrier.Condition == "", m.carrier.Condition == driver.Running, m.halt == halting:
		return cluster.Stopping
	case m.running != idle && m.running != look:
		return cluster.Stopping // a start is still being cancelled
	}
	return cluster.Stopped
}

// reason says why the instance is in its state; often empty.
func (m *machine) reason() string {
	switch m.state() {
	case cluster.Failed:
		return m.failure
	case cluster.Exited:
		return m.carrier.Reason
	case cluster.Stopped:
		return cmp.Or(m.problem, m.killed)
	case cluster.Active:
		if m.carrier.Condition != "" {
			return m.carrier.Reason
		}
	case cluster.Starting:
		switch {
		case m.blocked != "":
			return m.blocked
		case m.lastTry != "":
			return "retrying; last attempt: " + m.lastTry
		case m.restarts.underway:
			return m.restarting()
		}
	}
	return m.problem
}

// why classifies the reason of a start that has failed, or is being retried.
func (m *machine) why() cluster.Cause {
	if state := m.state(); state == cluster.Failed || state == cluster.Starting && m.blocked == "" && m.lastTry != "" {
		return cmp.Or(m.cause, cluster.CauseStart)
	} else if state == cluster.Starting && m.blocked != "" && blocks(m.cause) {
		return m.cause
	}
	return ""
}
