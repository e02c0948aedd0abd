package usecase

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// jump does to all that is recorded what a jump of the wall clock by that much does: it is as much
// longer ago, or as much later than now. What processes remember goes by the time that passes,
// which does not jump.
func (w *world) jump(by time.Duration) {
	w.t.Helper()
	w.write(func(tx store.Tx) error {
		for _, i := range slices.Collect(state.Instances.All(tx)) {
			i.Created, i.Changed = i.Created.Add(-by), i.Changed.Add(-by)
			if err := state.Instances.Put(tx, i); err != nil {
				return err
			}
		}
		for _, n := range slices.Collect(state.Nodes.All(tx)) {
			n.Seen = n.Seen.Add(-by)
			if err := state.Nodes.Put(tx, n); err != nil {
				return err
			}
		}
		for _, v := range slices.Collect(state.Volumes.All(tx)) {
			v.Created = v.Created.Add(-by)
			for _, number := range []*uint64{&v.Token, &v.Revision} {
				// taken while the clock went ahead; nodes never hear that one is smaller
				if *number > 0 && by < 0 {
					*number += uint64(-by.Milliseconds())
				}
			}
			if err := state.Volumes.Put(tx, v); err != nil {
				return err
			}
		}
		return nil
	})
}

// afterJumps tells a story under a controller whose clock has jumped, to and fro, and under one
// that was started after that.
func afterJumps(t *testing.T, story func(w *world, jump func())) {
	for _, by := range []time.Duration{24 * time.Hour, -24 * time.Hour} {
		for _, restarted := range []bool{false, true} {
			t.Run(fmt.Sprintf("%v, restarted %t", by, restarted), func(t *testing.T) {
				inWorld(t, func(w *world) {
					story(w, func() {
						w.jump(by)
						if restarted {
							w.restart()
						}
					})
				})
			})
		}
	}
}

// TestInstancesAfterClockJumps: what runs goes on without a command, what is under way comes to its
// end, and whatever is asked for next is done.
func TestInstancesAfterClockJumps(t *testing.T) {
	afterJumps(t, func(w *world, jump func()) {
		w.create(3, "web")
		w.untilState(cluster.Active, 3)
		starts, stops, deletes := w.commands(ssntp.Start), w.commands(ssntp.Stop), w.commands(ssntp.Delete)
		jump()
		time.Sleep(15 * time.Minute)
		if sent := len(starts()) + len(stops()) + len(deletes()); sent > 0 || w.count(cluster.Active) != 3 || w.fake.live() != 3 {
			w.t.Errorf("%d commands were sent, %d are active, %d live", sent, w.count(cluster.Active), w.fake.live())
		}
		w.create(2, "more")
		time.Sleep(15 * time.Millisecond)
		jump() // while they start
		w.untilState(cluster.Active, 5)
		if _, err := w.c.StopInstance(w.ctx, w.tenant.ID, "web-1"); err != nil {
			w.t.Fatal(err)
		}
		jump()
		w.untilState(cluster.Stopped, 1)
		w.fake.disconnect(w.fake.order[0])
		jump()
		w.untilState(cluster.Missing, 4)
		w.fake.reconnect(w.fake.order[0])
		w.untilState(cluster.Active, 4)
		w.until("as many live", func() bool { return w.fake.live() == 4 })
		for _, i := range w.instances() {
			if i.State == cluster.Active && i.Generation != 1 {
				w.t.Errorf("%s is in its generation %d: it was started anew", i.Name, i.Generation)
			}
		}
		w.check()
	})
}

// TestNetworkAfterClockJumps: a CNCI that fails is started again as soon as ever, though the clock
// says that it failed tomorrow.
func TestNetworkAfterClockJumps(t *testing.T) {
	afterJumps(t, func(w *world, jump func()) {
		broken := true
		w.fake.with(func() {
			w.fake.onStart = func(_ string, s payload.Start) (cluster.State, string, bool) {
				if broken && s.Kind == cluster.KindCNCI {
					return cluster.Failed, "no DHCP answer on the underlay", false
				}
				return "", "", false
			}
		})
		state := func() cluster.State {
			if all, _, err := w.c.CNCIs(w.ctx, w.tenant.ID, Page{}); err == nil && len(all) == 1 {
				return all[0].State
			}
			return ""
		}
		w.create(1, "web")
		w.until("the CNCI has failed", func() bool { return state() == cluster.Failed })
		w.fake.with(func() { broken = false })
		jump()
		at := time.Now()
		w.until("the CNCI is active", func() bool { return state() == cluster.Active })
		if took := time.Since(at); took > time.Minute {
			w.t.Errorf("the CNCI was started again after %v", took)
		}
		w.untilState(cluster.Active, 1)
	})
}

// TestTokensAfterClockJumps: what orders those who may write to a volume, and what nodes are told
// of it, grows whatever the clock says.
func TestTokensAfterClockJumps(t *testing.T) {
	afterJumps(t, func(w *world, jump func()) {
		w.keepDisks(cluster.StorageCeph)
		w.volume("data")
		var before cluster.Volume
		for range 3 {
			w.attach("data", "vm", cluster.VolumeAttaching)
			v := w.untilVolume("data", cluster.VolumeAttached)
			if v.Token <= before.Token || v.Revision <= before.Revision {
				w.t.Errorf("token %d and revision %d come after %d and %d", v.Token, v.Revision, before.Token, before.Revision)
			}
			w.detach("data", cluster.VolumeDetaching)
			w.untilVolume("data", cluster.VolumeAvailable)
			jump()
			var err error
			if before, err = w.c.Volume(w.ctx, w.tenant.ID, "data"); err != nil {
				w.t.Fatal(err)
			}
		}
	})
}
