package launcher_test

import (
	"context"
	"io"
	"sync/atomic"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/simulate"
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

// withImageCheck is a driver whose image has a check, which fails.
type withImageCheck struct{ *simulate.Driver }

func (withImageCheck) ImageCheck(context.Context, string) (cluster.Health, error) {
	return cluster.Health{Command: []string{"check"}}, nil
}

func (withImageCheck) Exec(_ context.Context, _ string, e driver.Execution) (int, error) {
	_, err := io.WriteString(e.Stdout, "ran "+e.Command[0])
	return 1, err
}

func TestCheckFromImage(t *testing.T) {
	n := newWorld(t).node()
	engine := simulate.NewEngine(simulate.Config{})
	n.drivers = []driver.Driver{simulate.New(engine)}
	n.run()
	s := newStart(1)
	s.Spec.Health = &cluster.Health{FromImage: true}
	n.send(ssntp.Start, n.id.String(), s)
	var first cluster.HealthStatus
	n.eventually("it is active", func() bool {
		first = n.states[s.Instance].Check.Status
		return n.states[s.Instance].State == cluster.Active
	})
	if first != cluster.HealthPassing {
		t.Errorf("without a check in its image, it became active with the status %q", first)
	}

	n.stop()
	n.drivers = []driver.Driver{withImageCheck{simulate.New(engine)}}
	n.run()
	engine.Interrupt()
	n.eventually("the next run gets the image's check", func() bool { return n.states[s.Instance].Check.Output == "ran check" })
}
