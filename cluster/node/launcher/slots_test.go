package launcher_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/ssntp"
)

// stuckDriver never finishes creating an instance of the tenant "busy".
type stuckDriver struct {
	*fileDriver
	stuck atomic.Int32
}

func (d *stuckDriver) Create(ctx context.Context, i driver.Instance, progress func(step, message string)) error {
	if i.Tenant != "busy" {
		return d.fileDriver.Create(ctx, i, progress)
	}
	d.stuck.Add(1)
	<-ctx.Done()
	return ctx.Err()
}

func TestOneTenantCannotTakeAllStartSlotsOfASharedNode(t *testing.T) {
	for _, c := range []struct {
		name   string
		shared bool
		slots  int32
	}{{"alone", false, 6}, {"shared", true, 3}} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			n := w.node()
			d := &stuckDriver{fileDriver: n.driver}
			n.drivers = []driver.Driver{d}
			n.config = func(config *launcher.Config) {
				roomy(config)
				config.MaxParallelStarts = 6
			}
			n.run()
			n.ready()
			startOther := func() {
				if c.shared {
					s := newStart(1)
					w.send(ssntp.Start, n.id.String(), s)
					w.becomes(s.Instance, cluster.Active)
				}
			}
			startOther()
			for range 20 {
				s := newStart(1)
				s.Tenant = "busy"
				w.send(ssntp.Start, n.id.String(), s)
			}
			w.eventually("the busy tenant's starts", func() bool { return d.stuck.Load() >= c.slots })
			startOther()
			if stuck := d.stuck.Load(); stuck != c.slots {
				t.Errorf("the busy tenant has %d slots, want %d", stuck, c.slots)
			}
		})
	}
}
