package usecase

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// controllerAt is the row of a controller. The one at the host "controller" leads.
func controllerAt(node, host string, role cluster.ControllerRole) cluster.Controller {
	return cluster.Controller{Node: node, Role: role, Addresses: cluster.ControllerAddresses{API: host + ":8889", Scheduler: host + ":8888"}}
}

func (w *world) putControllers(rows ...cluster.Controller) {
	w.t.Helper()
	_, err := w.db.Update(w.ctx, func(tx store.Tx) (err error) {
		for _, row := range rows {
			err = errors.Join(err, state.Controllers.Put(tx, row))
		}
		return err
	})
	require.NoError(w.t, err)
}

func TestNodesAreToldTheControllers(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b, c := w.fake.order[0], w.fake.addNode(2), w.fake.addNode(3)
		told := map[string]string{}
		w.fake.with(func() {
			w.fake.nodes[c].lacks = cluster.FeatureControllers
			w.fake.announce(w.fake.nodes[c])
			w.fake.drop = func(_ int, f ssntp.Frame, _ bool) bool {
				if f.Operand == ssntp.Configure {
					if body := decoded[payload.Configure](f).Controllers; body != nil {
						told[f.Destination.String()] = fmt.Sprint(*body)
					}
				}
				return false
			}
		})
		expect := func(when string, within time.Duration, want map[string]string) {
			t.Helper()
			time.Sleep(within)
			w.fake.with(func() {
				if diff := cmp.Diff(want, maps.Clone(told)); diff != "" {
					t.Errorf("%s (-want +got):\n%s", when, diff)
				}
				clear(told)
			})
		}
		expect("a lone controller", 130*time.Second, map[string]string{})

		leader, newcomer := controllerAt(b, "controller", cluster.ControllerVoter), controllerAt(a, "new", cluster.ControllerPromoting)
		newcomer.Task = cluster.MachineTask{Kind: cluster.TaskJoin, ID: "join"}
		w.putControllers(leader, newcomer)
		const one, two = "{[controller:8889] [controller:8888] ", "{[controller:8889 new:8889] [controller:8888 new:8888] "
		expect("a promotion begins", time.Second, map[string]string{a: one + "join}", b: one + "}"})
		expect("an open task is repeated", 5*time.Second, map[string]string{a: one + "join}"})

		newcomer.Role = cluster.ControllerLearner
		w.putControllers(newcomer)
		expect("a learner", time.Second, map[string]string{a: two + "join}", b: two + "}"})
		newcomer.Task = cluster.MachineTask{}
		w.putControllers(newcomer)
		expect("its task is done", time.Second, map[string]string{a: two + "}"})
		newcomer.Role, newcomer.Report.MissingImages = cluster.ControllerVoter, 3
		w.putControllers(newcomer)
		expect("nothing that concerns nodes", 10*time.Second, map[string]string{})

		w.fake.with(func() {
			w.fake.nodes[c].lacks = ""
			w.fake.announce(w.fake.nodes[c])
		})
		expect("an upgraded launcher", time.Second, map[string]string{c: two + "}"})
		w.restart()
		expect("a new term", time.Second, map[string]string{a: two + "}", b: two + "}", c: two + "}"})

		w.fake.disconnect(c)
		time.Sleep(time.Second)
		newcomer.Role, newcomer.Task = cluster.ControllerRemoved, cluster.MachineTask{Kind: cluster.TaskErase, ID: "erase"}
		w.putControllers(newcomer)
		expect("a demotion", time.Second, map[string]string{a: one + "erase}", b: one + "}"})
		w.fake.reconnect(c)
		expect("a node returns", time.Second, map[string]string{c: one + "}"})
	})
}

// TestLeaderAndHubFailOver starts a new leader with a new hub, which has seen no node. The former
// leader's machine has the CNCI.
func TestLeaderAndHubFailOver(t *testing.T) {
	for name, c := range map[string]struct {
		returns time.Duration // the former leader's node; zero is never
		down    bool          // its controller does not answer
	}{
		"its machine is dead":                      {down: true},
		"only its controller is dead":              {down: true, returns: 4 * time.Second},
		"its launcher is slow, and the rest is up": {returns: 9 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inFailoverWorld(t, 2, func(w failoverWorld) {
				nodes := slices.Clone(w.fake.order)
				compute, former, next := nodes[0], w.first.Node, nodes[2]
				row := controllerAt(former, "former", cluster.ControllerVoter)
				w.putControllers(row, controllerAt(next, "controller", cluster.ControllerVoter))
				w.halt()
				w.fake.with(func() {
					for _, n := range w.fake.nodes {
						n.connected = false
					}
				})
				w.open(w.memory.Backend())
				w.lead()
				begun := time.Now()
				time.AfterFunc(time.Second, func() { w.fake.reconnect(next) })
				time.AfterFunc(2*time.Second, func() { w.fake.reconnect(compute) })
				if c.returns > 0 {
					time.AfterFunc(c.returns, func() { w.fake.reconnect(former) })
				}
				if time.Sleep(3 * time.Second); c.down {
					row.Down = time.Now()
					w.putControllers(row)
				}
				wanted := 0
				if c.returns == 0 {
					wanted = 1
					w.until("its node is missing", func() bool { return w.told("NodeDisconnected") > 0 })
					missing := time.Since(begun)
					w.untilServedBy(next)
					if served := time.Since(begun); missing > 5100*time.Millisecond || served > 7500*time.Millisecond {
						t.Errorf("its node is missing after %v, and a stand-in serves after %v", missing, served)
					}
				}
				time.Sleep(2 * time.Minute)
				if left, standIns := w.told("NodeDisconnected"), w.told("StandInCreated"); left != wanted || standIns != wanted {
					t.Errorf("%d nodes left and %d stand-ins started, want %d", left, standIns, wanted)
				}
				if web := w.instance("web"); web.State != cluster.Active || web.Generation != w.web.Generation || w.fake.live() != 1 {
					t.Errorf("the instance is %s in generation %d, and runs %d times", web.State, web.Generation, w.fake.live())
				}
			})
		})
	}
}
