package launcher_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/ssntp"
)

// dying is an engine that stops answering after its second Create.
type dying struct {
	*fileDriver
	creates atomic.Int32
}

func (d *dying) Create(ctx context.Context, i driver.Instance, progress func(step, message string)) error {
	defer d.creates.Add(1)
	return d.fileDriver.Create(ctx, i, progress)
}

func (d *dying) Status(ctx context.Context, id string) (driver.Status, error) {
	if d.creates.Load() >= 2 {
		return driver.Status{}, cluster.ErrUnavailable
	}
	return d.fileDriver.Status(ctx, id)
}

// A service does not replace a container that may have VOLUME data, so a restart that the engine's
// death interrupts must not forget that there is none.
func TestDyingEngineLeavesVolumesKnown(t *testing.T) {
	w := newWorld(t)
	n := w.node()
	engine := &dying{fileDriver: n.driver}
	n.drivers = []driver.Driver{engine}
	n.run()
	start := newStart(1)
	w.send(ssntp.Start, n.id.String(), start)
	w.becomes(start.Instance, cluster.Active)
	if err := n.driver.write(driver.Status{ID: start.Instance, Generation: 1, Condition: driver.Ended, Interrupted: true}); err != nil {
		t.Fatal(err)
	}
	w.eventually("the restart has failed", func() bool {
		return strings.Contains(w.states[start.Instance].Reason, cluster.ErrUnavailable.Error())
	})
	if got := w.state(start.Instance).ImageVolumes; got != cluster.NoImageVolumes {
		t.Errorf("its VOLUME data is %q", got)
	}
}
