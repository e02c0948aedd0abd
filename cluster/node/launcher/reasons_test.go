package launcher_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/ssntp"
)

// troubled has instances that outlast their grace time, and that can be at their process limit.
type troubled struct {
	*fileDriver
	atLimit atomic.Bool
}

func (d *troubled) Status(ctx context.Context, id string) (driver.Status, error) {
	status, err := d.fileDriver.Status(ctx, id)
	status.Killed = status.Condition == driver.Ended
	return status, err
}

func (d *troubled) Statistics(_ context.Context, ids []string) (list []cluster.InstanceStatistics, _ error) {
	for _, id := range ids {
		list = append(list, cluster.InstanceStatistics{Instance: id, AtPidsLimit: d.atLimit.Load()})
	}
	return list, nil
}

func TestProcessLimitAndKillAreReported(t *testing.T) {
	w := newWorld(t)
	n := w.node()
	d := &troubled{fileDriver: n.driver}
	n.drivers = []driver.Driver{d}
	n.run()
	s := newStart(1)
	reports := func(state cluster.State, reason string) {
		t.Helper()
		w.eventually(string(state)+": "+reason, func() bool {
			return w.states[s.Instance].State == state && w.states[s.Instance].Reason == reason
		})
	}
	w.send(ssntp.Start, n.id.String(), s)
	d.atLimit.Store(true)
	reports(cluster.Active, driver.PidsLimitReason(s.Spec.Requirements.Pids))
	d.atLimit.Store(false)
	reports(cluster.Active, "")

	stop := payload.Stop{Instance: s.Instance, Generation: 1, Grace: cluster.Duration(3 * time.Second)}
	w.send(ssntp.Stop, n.id.String(), stop)
	reports(cluster.Stopped, "killed after the grace time of 3s")
	n.stop()
	n.run()
	reports(cluster.Stopped, "killed after the grace time of 3s")

	s.Generation, stop.Generation, stop.Grace = 2, 2, cluster.AtOnce
	w.send(ssntp.Start, n.id.String(), s)
	reports(cluster.Active, "")
	w.send(ssntp.Stop, n.id.String(), stop)
	reports(cluster.Stopped, "") // the user asked for the kill
}
