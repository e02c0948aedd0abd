package simulation

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/test/chaostest"
)

// A node falls silent under the real scheduler, launchers and agents, and a daemon is killed after
// each step of the failover and of the return.
func TestFailoverUnderKills(t *testing.T) {
	for name, kill := range map[string]func(*fleet){
		"nothing":    func(*fleet) {},
		"controller": func(f *fleet) { f.killController(); f.wire.heal(); f.startController() },
		"scheduler":  func(f *fleet) { f.killScheduler(); f.startScheduler() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, 2, 1, 1)
			f.settle()
			newUsers(f, rand.New(rand.NewPCG(1, 1))).create("web")
			f.settle()
			var subnet cluster.Subnet
			rows := map[string]cluster.Instance{}
			after := func(step string, holds func() bool) {
				t.Helper()
				ctx, cancel := context.WithTimeout(f.ctx, f.tolerance)
				defer cancel()
				err := await(ctx, func() (done bool, err error) {
					var l *chaostest.Ledger
					if l, err = f.ledger(); err != nil {
						return false, err
					}
					for _, subnet = range l.Subnets { // there is only one
					}
					for _, i := range l.Instances {
						rows[i.ID] = i
					}
					return holds(), nil
				})
				if err != nil {
					t.Fatalf("%s: %v; the subnet is %+v", step, err, subnet)
				}
				kill(f)
			}
			after("the CNCI runs", func() bool { return rows[subnet.CNCI].Underlay.IsValid() })
			first := rows[subnet.CNCI]
			home := f.machines[slices.IndexFunc(f.machines, func(m *machine) bool { return m.id.String() == first.Node })]
			f.settle()

			home.wire.block()
			after("the agent is lost", func() bool { return !rows[first.ID].AgentLost.IsZero() })
			after("there is a stand-in", func() bool { return subnet.StandIn != "" })
			after("it serves", func() bool { return rows[subnet.StandIn].Underlay.IsValid() && subnet.Outage == "" })
			home.wire.heal()
			after("the agent has caught up", func() bool { return rows[first.ID].AgentLost.IsZero() })
			after("the stand-in is dismissed", func() bool { return subnet.StandIn == "" })
			f.settle()
			if subnet.CNCI != first.ID {
				t.Errorf("the CNCI is %s, and was %s", subnet.CNCI, first.ID)
			}
		})
	}
}
