package launcher_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/driver"
	"github.com/ciaocloud/ciao/cluster/driver/simulate"
	"github.com/ciaocloud/ciao/ssntp"
)

// hanging is a driver whose commands never end while hangs is set.
type hanging struct {
	*simulate.Driver
	hangs atomic.Bool
}

func (d *hanging) Exec(ctx context.Context, id string, e driver.Execution) (int, error) {
	if d.hangs.Load() {
		<-ctx.Done()
	}
	return 0, ctx.Err()
}

func TestVerdictOutlivesTheLauncherButNotTheRun(t *testing.T) {
	n := newWorld(t).node()
	engine := simulate.NewEngine(simulate.Config{})
	d := &hanging{Driver: simulate.New(engine)}
	n.drivers = []driver.Driver{d}
	n.run()
	s := newStart(1)
	s.Spec.Health = &cluster.Health{Command: []string{"check"}, Timeout: 600 * cluster.MinHealthInterval}
	n.send(ssntp.Start, n.id.String(), s)
	passes := func() bool { return n.states[s.Instance].Check.Status == cluster.HealthPassing }
	n.eventually("it passes", passes)

	d.hangs.Store(true)
	n.stop()
	n.change(func() { clear(n.states) })
	n.run()
	n.eventually("the next launcher reports the verdict", passes)

	engine.Interrupt()
	n.eventually("a new run without a verdict", func() bool {
		r := n.states[s.Instance]
		return r.State == cluster.Active && r.Restarts == 1 && r.Check.Status == ""
	})
}
