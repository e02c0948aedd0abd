package usecase

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// failoverWorld has one instance with an external IP, on a compute node.
type failoverWorld struct {
	*world
	web     cluster.Instance
	first   CNCI
	address string
}

// inFailoverWorld runs a story with so many network nodes.
func inFailoverWorld(t *testing.T, networkNodes int, story func(w failoverWorld)) {
	t.Helper()
	inWorld(t, func(w *world) {
		for n := 2; n <= networkNodes+1; n++ {
			w.fake.addNode(n)
		}
		w.fake.with(func() {
			for k, id := range w.fake.order {
				node := w.fake.nodes[id]
				node.roles = []cluster.NodeRole{cluster.Network}
				if k == 0 {
					node.roles = []cluster.NodeRole{cluster.Compute}
				}
				w.fake.announce(node)
			}
		})
		w.create(1, "web")
		w.untilState(cluster.Active, 1)
		if _, err := w.c.CreatePool(w.ctx, "pool", []netip.Prefix{netip.MustParsePrefix("203.0.113.8/32")}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.c.CreateExternalIP(w.ctx, w.tenant.ID, ExternalIPRequest{Pool: "pool", Instance: "web"}); err != nil {
			t.Fatal(err)
		}
		f := failoverWorld{world: w, web: w.instance("web"), address: "203.0.113.8"}
		f.first = f.cncis()[0]
		f.untilServedBy(f.first.Node)
		time.Sleep(time.Minute) // all peers have had time to find the scheduler
		story(f)
	})
}

func (w failoverWorld) cncis() []CNCI {
	all, _, err := w.c.CNCIs(w.ctx, Operator, Page{})
	if err != nil {
		w.t.Fatal(err)
	}
	return all
}

func (w failoverWorld) external() cluster.ExternalIP {
	row, _ := state.ExternalIPs.Get(w.db.Latest(), w.address)
	return row
}

// untilServedBy waits until the instance's frames go to a node, whose CNCI has its external IP.
func (w failoverWorld) untilServedBy(node string) {
	w.t.Helper()
	w.until("the gateway is on "+node, func() (served bool) {
		w.fake.with(func() {
			paths := w.fake.nodes[w.web.Node].paths[w.web.Subnet]
			gateway := payload.Neighbour{MAC: cluster.HardwareAddress(paths.Gateway), Node: w.fake.nodes[node].underlay}
			for _, agent := range w.fake.agents {
				served = served || agent.node == node && len(agent.mappings) == 1 && slices.Contains(paths.Neighbours, gateway)
			}
		})
		return served && w.c.Outage(w.web) == "" && w.external().State == cluster.ExternalMapped
	})
}

// untilOnly waits until a node has the only CNCI, in the store and on the nodes.
func (w failoverWorld) untilOnly(node string) {
	w.t.Helper()
	w.untilServedBy(node)
	w.until("one CNCI is left", func() bool { return len(w.cncis()) == 1 && w.fake.held() == 2 })
	if c := w.cncis()[0]; c.Network.CNCI != c.ID || c.Network.StandIn != "" || !c.AgentLost.IsZero() {
		w.t.Errorf("the remaining CNCI is %+v", c)
	}
}

func (w failoverWorld) told(reason string) (n int) {
	for event := range state.AllEvents(w.db.Latest()) {
		if event.Reason == reason {
			n++
		}
	}
	return n
}

// The controller is killed after each frame of a failover and of the return.
func TestStandInServesUntilTheCNCIReturns(t *testing.T) {
	for step, struck := 0, true; struck; step++ {
		struck = false
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			inFailoverWorld(t, 2, func(w failoverWorld) {
				w.fake.with(func() {
					last, victim := w.fake.frames+step, w.fake.handler
					w.fake.drop = func(n int, _ ssntp.Frame, _ bool) bool {
						dead := n > last && w.fake.handler == victim
						if dead && !struck {
							struck = true
							w.killed <- struct{}{}
						}
						return dead
					}
				})
				begun := time.Now()
				w.fake.disconnect(w.first.Node)
				w.untilServedBy(w.fake.order[2])
				if took := time.Since(begun); !struck && took > 2*time.Second {
					t.Errorf("the failover took %v after the scheduler's verdict", took)
				}
				w.fake.reconnect(w.first.Node)
				w.untilOnly(w.first.Node)
				w.fake.with(func() { w.fake.drop = nil })
				for _, reason := range []string{"GatewayLost", "StandInCreated", "GatewayRestored", "StandInRemoved"} {
					if n := w.told(reason); n != 1 {
						t.Errorf("%d events %s", n, reason)
					}
				}
			})
		})
	}
}

func TestNoStandInWhileTheAgentLives(t *testing.T) {
	agentsLive := func(w failoverWorld, live bool) { w.fake.with(func() { w.fake.nodes[w.first.Node].agentsLive = live }) }
	inFailoverWorld(t, 2, func(w failoverWorld) {
		// the launcher is killed
		agentsLive(w, true)
		w.fake.disconnect(w.first.Node)
		time.Sleep(5 * time.Minute)

		// the scheduler restarts, too, and the agent takes some seconds to find it
		agentsLive(w, false)
		w.fake.attach(halves{w.c, w.r})
		time.Sleep(5 * time.Second)
		agentsLive(w, true)
		time.Sleep(time.Minute)

		// an upgraded launcher replaces the agent just before it connects
		agentsLive(w, false)
		time.Sleep(990 * time.Millisecond)
		w.fake.reconnect(w.first.Node)
		time.Sleep(time.Minute)

		if n := w.told("StandInCreated") + w.told("GatewayLost"); n > 0 {
			t.Errorf("%d events of a failover", n)
		}
	})
}

func TestPathsReturnOnlyToACNCIThatHasCaughtUp(t *testing.T) {
	inFailoverWorld(t, 2, func(w failoverWorld) {
		w.fake.disconnect(w.first.Node)
		w.untilServedBy(w.fake.order[2])
		w.fake.with(func() {
			w.fake.drop = func(_ int, f ssntp.Frame, _ bool) bool { return f.Destination.String() == w.first.ID }
		})
		w.fake.reconnect(w.first.Node)
		time.Sleep(time.Minute)
		w.untilServedBy(w.fake.order[2])
		w.fake.with(func() { w.fake.drop = nil })
		w.untilOnly(w.first.Node)
	})
}

func TestFailoverWaitsForANode(t *testing.T) {
	inFailoverWorld(t, 1, func(w failoverWorld) {
		w.fake.disconnect(w.first.Node)
		time.Sleep(5 * time.Minute)
		if why := w.c.Outage(w.web); !strings.Contains(why, "no other network node") || w.told("GatewayLost") != 1 || w.c.Census().Outages != 1 {
			t.Errorf("the outage is %q, with %d events", why, w.told("GatewayLost"))
		}
		w.untilServedBy(w.fake.addNode(3))
	})
}

func TestStandInDiesToo(t *testing.T) {
	inFailoverWorld(t, 4, func(w failoverWorld) {
		for _, n := range []int{1, 2} {
			w.fake.disconnect(w.fake.order[n])
			w.untilServedBy(w.fake.order[n+1])
		}
		w.fake.disconnect(w.fake.order[3])
		w.until("failover pauses", func() bool { return strings.Contains(w.c.Outage(w.web), "more than half") })
		w.fake.reconnect(w.fake.order[2]) // with a former stand-in
		w.until("a third stand-in serves", func() bool { return w.c.Outage(w.web) == "" })
		w.fake.reconnect(w.fake.order[3])
		w.fake.reconnect(w.first.Node)
		w.untilOnly(w.first.Node)
	})
}

// An external IP is not released while a CNCI that may only be cut off has it.
func TestLostNodeMakesTheStandInPermanent(t *testing.T) {
	inFailoverWorld(t, 2, func(w failoverWorld) {
		w.fake.disconnect(w.first.Node)
		w.untilServedBy(w.fake.order[2])
		standIn := w.cncis()[0].Network.StandIn
		if _, err := w.c.DetachExternalIP(w.ctx, w.tenant.ID, w.address); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Minute)
		if e := w.external(); e.State != cluster.ExternalUnmapping || !strings.Contains(e.Reason, w.first.Node) {
			t.Errorf("the external IP is %s: %s", e.State, e.Reason)
		}
		if _, err := w.c.EvacuateNode(w.ctx, w.first.Node, true); err != nil {
			t.Fatal(err)
		}
		w.until("it is detached", func() bool { return w.external().State == cluster.ExternalReserved })
		w.fake.reconnect(w.first.Node)
		w.until("the old CNCI is deleted", func() bool { return w.fake.held() == 2 })
		if all := w.cncis(); len(all) != 1 || all[0].Network.CNCI != standIn || all[0].Network.StandIn != "" {
			t.Errorf("the CNCIs are %+v, want only %s", all, standIn)
		}
	})
}

func TestIdleSubnetIsRemovedWithItsStandIn(t *testing.T) {
	inFailoverWorld(t, 2, func(w failoverWorld) {
		w.fake.disconnect(w.first.Node)
		w.untilServedBy(w.fake.order[2])
		if _, err := w.c.DeleteInstance(w.ctx, w.tenant.ID, "web", false); err != nil {
			t.Fatal(err)
		}
		w.until("the stand-in is deleted", func() bool { return w.fake.held() == 1 })
		w.fake.reconnect(w.first.Node)
		w.until("nothing is left", func() bool { return w.fake.held() == 0 && state.Subnets.Len(w.db.Latest()) == 0 })
	})
}

func TestCNCIsAvoidALoneController(t *testing.T) {
	for name, c := range map[string]struct {
		nodes, want int
		full, old   bool // the other node
	}{
		"one node":           {nodes: 1},
		"two nodes":          {nodes: 2, want: 1},
		"the other is full":  {nodes: 2, full: true},
		"the other is older": {nodes: 2, old: true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.lone = []netip.Addr{w.fake.nodes[w.fake.order[0]].underlay}
				w.restart()
				if c.nodes == 2 {
					w.fake.addNode(2)
				}
				w.fake.with(func() {
					if c.old {
						other := w.fake.nodes[w.fake.order[1]]
						other.lacks = cluster.FeatureHealthCommand
						w.fake.announce(other)
					}
					w.fake.refuse = func(request payload.PlacementRequest) *payload.PlacementFailure {
						if request.Kind == cluster.KindCNCI && !c.full && !slices.Contains(request.Features, cluster.FeatureHealthCommand) {
							t.Error("the CNCI may land on an older node")
						}
						if c.full && len(request.Avoid) > 0 {
							return &payload.PlacementFailure{Reason: "no room"}
						}
						return nil
					}
				})
				time.Sleep(time.Second)
				w.create(1, "web")
				w.untilState(cluster.Active, 1)
				if got := (failoverWorld{world: w}).cncis()[0].Node; got != w.fake.order[c.want] {
					t.Errorf("the CNCI is on %s, want %s", got, w.fake.order[c.want])
				}
			})
		})
	}
}
