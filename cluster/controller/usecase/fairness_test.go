package usecase

import (
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// refuseWhere makes the scheduler refuse the instances, other than CNCIs, for which holds is true.
func (w *world) refuseWhere(permanent bool, holds func(payload.PlacementRequest) bool) {
	w.fake.with(func() {
		w.fake.refuse = func(r payload.PlacementRequest) *payload.PlacementFailure {
			if r.Kind == cluster.KindCNCI || !holds(r) {
				return nil
			}
			return &payload.PlacementFailure{Reason: "no node has room", Permanent: permanent}
		}
	})
}

// useSmallSubnets switches to a tenant whose subnets have 13 addresses.
func (w *world) useSmallSubnets() {
	var err error
	w.tenant, err = w.c.CreateTenant(w.ctx, TenantRequest{Name: "small", SubnetBits: 28})
	require.NoError(w.t, err)
}

func (w *world) cnciCount() int {
	cncis, _, err := w.c.CNCIs(w.ctx, Operator, Page{})
	require.NoError(w.t, err)
	return len(cncis)
}

func TestInstancesThatFitNoNodeStartOneCNCI(t *testing.T) {
	for _, permanent := range []bool{true, false} {
		inWorld(t, func(w *world) {
			w.useSmallSubnets()
			w.refuseWhere(permanent, func(payload.PlacementRequest) bool { return true })
			w.create(5*13, "unfit")
			w.untilState(cluster.Failed, 5*13)
			if subnets, cncis := state.Subnets.Len(reader(w)), w.cnciCount(); subnets != 5 || cncis != 1 {
				t.Errorf("%d subnets have %d CNCIs, want 5 with 1", subnets, cncis)
			}
			w.fake.with(func() { w.fake.refuse = nil })
			w.create(2, "fit")
			if w.untilState(cluster.Active, 2); w.cnciCount() != 2 {
				t.Errorf("there are %d CNCIs, want one more for the sixth subnet", w.cnciCount())
			}
		})
	}
}

func TestOnlyOneInstanceTakesRoomBeforeItsCNCI(t *testing.T) {
	inWorld(t, func(w *world) {
		w.useSmallSubnets()
		routed, before := map[string]bool{}, map[string]int{} // by subnet
		w.fake.with(func() {
			w.fake.refuse = func(r payload.PlacementRequest) *payload.PlacementFailure {
				i, _ := state.Instances.Get(w.db.Latest(), r.Instance)
				if routed[i.Subnet] = routed[i.Subnet] || i.IsCNCI(); !routed[i.Subnet] {
					if before[i.Subnet]++; before[i.Subnet] > 1 {
						t.Errorf("%s is placed before its CNCI", i.Name)
					}
				}
				return nil
			}
		})
		w.create(8*13, "web")
		w.untilState(cluster.Active, 8*13)
	})
}

func TestRefusedInstancesDoNotFloodTheScheduler(t *testing.T) {
	require.Slow(t)
	inWorld(t, func(w *world) {
		const count = 1024
		other, asked := w.addTenant("blue"), 0
		w.refuseWhere(false, func(r payload.PlacementRequest) bool {
			if r.Tenant != other.ID {
				asked++
			}
			return r.Tenant != other.ID
		})
		askedDuring := func(f func()) (n int) {
			w.fake.with(func() { asked = 0 })
			f()
			w.fake.with(func() { n = asked })
			return n
		}
		w.create(count, "unfit")
		time.Sleep(1500 * time.Millisecond)
		start := func() {
			w.createFor(other, 1)
			w.untilState(cluster.Active, 1)
			w.fake.addNode(2) // there may be room now
			time.Sleep(100 * time.Millisecond)
		}
		if n := askedDuring(start); n > count/4 {
			t.Errorf("during another tenant's start, %d refused instances asked again", n)
		}
		if n := askedDuring(func() { time.Sleep(10 * time.Second) }); n < count || n > 3*count {
			t.Errorf("%d refused instances asked %d times in 10 s", count, n)
		}

		w.fake.with(func() { w.fake.refuse = nil })
		w.fake.addNode(3)
		if time.Sleep(time.Second); w.count(cluster.Pending) > 0 {
			t.Errorf("a second after they got room, %d still wait", w.count(cluster.Pending))
		}
		w.untilState(cluster.Active, count+1)
	})
}

func TestOneTenantsBacklogDelaysAnothersCommandByOneRound(t *testing.T) {
	inWorld(t, func(w *world) {
		other := w.addTenant("blue")
		w.create(500, "many")
		w.createFor(other, 1)
		w.untilState(cluster.Active, 501)
		var deleted []string // tenants, in the order of the commands
		w.fake.with(func() {
			w.fake.drop = func(_ int, f ssntp.Frame, _ bool) bool {
				if f.Operand == ssntp.Delete {
					i, _ := state.Instances.Get(w.db.Latest(), decoded[payload.Delete](f).Instance)
					deleted = append(deleted, i.Tenant)
				}
				return false
			}
		})
		all := w.instances()
		w.halt()
		w.open(w.memory.Backend())
		for _, i := range all {
			state.WantDeleted(&i, time.Now())
			require.NoError(t, w.c.update(w.ctx, func(tx store.Tx) error { return state.Instances.Put(tx, i) }))
		}
		w.lead()
		w.untilGone()
		w.fake.with(func() {
			if at := slices.Index(deleted, other.ID); at < 0 || at > 128 {
				t.Errorf("the other tenant's command was number %d of %d", at, len(deleted))
			}
		})
	})
}

func TestBusyTenantsTransactionsLeaveOthersHalfOfTheTime(t *testing.T) {
	inOffice(t, func(w *world) {
		const each = 10 * time.Millisecond
		timeOfTen := func() time.Duration {
			begun := time.Now()
			for range 10 {
				require.NoError(t, w.c.Transact(w.ctx, w.tenant.ID, func(store.Tx) error { time.Sleep(each); return nil }))
			}
			return time.Since(begun)
		}
		alone := timeOfTen()
		w.createFor(w.addTenant("blue"), 1)
		if beside := timeOfTen(); alone != 10*each || beside != 19*each {
			t.Errorf("ten transactions took %s alone, and %s beside another tenant", alone, beside)
		}
	})
}
