package launcher

import (
	"math/rand/v2"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// departing is a machine with its carrier and its record, and a move that may stop the carrier.
type departing struct {
	*testing.T
	machine machine
	carrier driver.Status
	record  record
	frozen  bool // by the mover, which outlives the launcher
}

func (d *departing) take(a action) {
	if d.frozen && a.run != idle && d.machine.want != cluster.WantDeleted {
		d.Fatalf("a frozen machine begins to %s", a.run)
	}
	m, r := &d.machine, &d.record
	r.Want, r.Generation, r.Settled, r.Boot, r.Halted = m.want, m.generation, m.settled, m.ran, m.halt != notHalted
	r.keepRestarts(&m.restarts)
}

// work completes the operation or the wait in progress, and reports whether there was one.
func (d *departing) work() bool {
	m := &d.machine
	if m.running == idle {
		waited := m.waiting
		d.take(m.passed())
		return waited || m.running != idle
	}
	switch m.running {
	case create:
		if d.carrier.Generation < m.generation {
			d.carrier = driver.Status{Condition: driver.Created, Generation: m.generation}
		}
	case start:
		d.carrier = driver.Status{Condition: driver.Running, Generation: d.carrier.Generation}
	case stop:
		d.end()
	}
	d.take(m.ended(outcome{operation: m.running, generation: m.generation, status: d.carrier}))
	return true
}

func (d *departing) end() {
	if d.carrier.Condition == driver.Running {
		d.carrier.Condition, d.carrier.ExitCode = driver.Ended, new(143)
	}
}

func (d *departing) rest() {
	for d.work() {
	}
}

// Whenever a move stops an instance and gives it back, and whenever the launcher dies meanwhile,
// the machine leaves a frozen carrier alone, and afterwards reaches the wanted state without an
// exit or a counted restart.
func TestFrozenMachineAgainstRandomEvents(t *testing.T) {
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		policy := []cluster.ExitPolicy{"", cluster.RestartAlways}[random.IntN(2)]
		d := &departing{T: t, machine: machine{carrier: nothing, restarts: restarts{policy: policy}}, carrier: nothing}
		d.record.Spec = &cluster.WorkloadSpec{OnExit: policy}
		m := &d.machine
		d.take(m.command(cluster.WantActive, 1))
		d.rest()
		for range 40 {
			switch random.IntN(12) {
			case 0, 1:
				if !d.frozen && m.running == idle {
					d.frozen = true
					d.take(m.freeze())
				}
			case 2, 3:
				if d.frozen && m.want == cluster.WantActive && m.isActive() {
					m.halt = halting
					d.take(action{})
				}
			case 4, 5:
				if d.frozen && m.halt == halting {
					d.end()
				}
				d.take(m.changed())
			case 6:
				d.frozen = false
				d.take(m.thaw())
			case 7:
				*m = restored(d.record, "")
				m.frozen = d.frozen
				m.observe(d.carrier)
				d.take(m.next())
			case 8:
				if want := []cluster.Desired{cluster.WantActive, cluster.WantStopped}[random.IntN(2)]; m.running == idle {
					d.take(m.command(want, m.generation+1))
				}
			default:
				d.work()
			}
			if state := m.state(); state == cluster.Exited || state == cluster.Failed || m.restarts.count > 0 {
				t.Fatalf("seed %d: it is %s after %d restarts", seed, state, m.restarts.count)
			}
		}
		d.frozen = false
		d.take(m.thaw())
		d.rest()
		if runs := d.carrier.Condition == driver.Running; runs != (m.want == cluster.WantActive) || string(m.state()) != string(m.want) || d.record.Halted {
			t.Fatalf("seed %d: it should be %s, but is %s with the carrier %+v: %+v", seed, m.want, m.state(), d.carrier, *m)
		}
	}
}
