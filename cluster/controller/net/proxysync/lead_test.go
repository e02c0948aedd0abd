package proxysync

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
)

func TestEnablingAndDisabling(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addService("blue", "shop", 2, cluster.Route{Host: "shop.blue.example"})
		w.expectIdle()
		w.expect("commits", w.commits.Load(), 0)

		w.enable("b", "a")
		w.expect("links", w.links(), "[a=172.16.0.252 b=172.16.0.253]")
		for _, id := range []string{"a", "b"} {
			w.expect("backends of "+id, backendsOf(w.node(id).state), "[shop-1 shop-2]")
			w.expect(id+" is connected", w.row(id).Connected, true)
		}
		w.enable("a")
		w.expect("links", w.links(), "[a=172.16.0.252]")
		w.expect("b serves", w.node("b").state.Settings.Enabled, false)
		w.enable()
		w.expectIdle()
		w.expect("events", w.events(), "[]")
	})
}

func TestUnrelatedChangesCostNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		w.shop()
		w.addService("blue", "db", 1)
		reads, updates := w.reads.Load(), w.node("a").updates
		w.update(addInstance("db", "db-2"))
		w.update(stopInstance("db-1"))
		w.update(removeInstance("db-1"))
		w.update(edit(state.Services.Table, "db", func(s *cluster.Service) { s.Spec.Count = 5 }))
		w.update(edit(state.Nodes, "a", func(n *cluster.Node) { n.State = cluster.NodeFull }))
		w.update(func(tx store.Tx) error {
			return state.Secrets.Put(tx, cluster.Secret{ID: "s", Name: "s", Tenant: "blue"})
		})
		w.pass(time.Minute) // of heartbeats
		w.expect("reads", w.reads.Load(), reads)
		w.expect("updates", w.node("a").updates, updates)
	})
}

func TestManyBackendsAreMarkedInBatches(t *testing.T) {
	inWorld(t, func(w *world) {
		w.enable("a")
		w.addService("blue", "shop", 200)
		commits, updates := w.commits.Load(), w.node("a").updates
		w.update(setRoutes("shop", cluster.Route{Host: "shop.blue.example"}))
		w.expect("backends", len(backendsOf(w.node("a").state)), 200)
		w.expect("updates", w.node("a").updates-updates, 1)
		if n := w.commits.Load() - commits; n > 10 {
			w.t.Errorf("it took %d commits", n)
		}
	})
}

func TestMarkOutlivesEveryUse(t *testing.T) {
	for _, c := range []struct {
		name      string
		b         func(*fakeNode)
		before    time.Duration // between that change and the stop
		newLeader bool
		want      time.Duration
	}{
		{name: "prompt nodes", b: func(*fakeNode) {}},
		{name: "a slow node", b: func(n *fakeNode) { n.lag = time.Second }, want: time.Second},
		{name: "open requests", b: func(n *fakeNode) { n.work = 30 * time.Second }, want: 30 * time.Second},
		{name: "a broken stream", b: func(n *fakeNode) { n.down = true }, want: routing.Silence},
		{name: "a node that is long gone", b: func(n *fakeNode) { n.down = true }, before: time.Minute},
		{name: "a new leader that misses a node", b: func(n *fakeNode) { n.down = true }, newLeader: true, want: routing.Silence},
		{name: "a new leader and a slow node", b: func(n *fakeNode) { n.lag = time.Second }, newLeader: true, want: time.Second},
		{name: "a new leader and a node that is long gone", b: func(n *fakeNode) { n.down = true }, before: time.Minute, newLeader: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.shop()
				w.set("b", c.b)
				if w.pass(c.before); c.newLeader {
					w.stop()
				}
				if w.update(stopInstance("shop-1")); c.newLeader {
					w.lead()
				}
				w.expect("backends of the other node", backendsOf(w.node("a").state), "[shop-2]")
				if c.want > 0 {
					w.pass(c.want - time.Millisecond)
					w.expect("marked before", w.marked(), "[shop-1 shop-2]")
					w.pass(time.Millisecond)
				}
				w.expect("marked", w.marked(), "[shop-2]")
			})
		})
	}
}

func TestSuccessorArrivesWithTheStateThatDropsItsOriginal(t *testing.T) {
	inWorld(t, func(w *world) {
		s := w.shop()
		w.update(edit(state.Services.Table, "shop", func(s *cluster.Service) { s.Current.Spec.Ports = []cluster.PortSpec{{Port: 8080}} }))
		updates := w.node("a").updates
		w.update(func(tx store.Tx) error {
			return errors.Join(addInstance("shop", "shop-3")(tx), stopInstance("shop-1")(tx))
		})
		w.expect("updates", w.node("a").updates-updates, 1)
		site := w.node("a").state.Sites[s.Subnet]
		var targets []string
		for _, b := range site.Backends["shop"] {
			targets = append(targets, fmt.Sprint(b.Name, ":", site.Routes[0].TargetOf(b).Port))
		}
		w.expect("targets", targets, "[shop-2:80 shop-3:8080]")
	})
}

func TestStoreThatRefusesWrites(t *testing.T) {
	inWorld(t, func(w *world) {
		w.shop()
		w.broken.Store(true)
		w.update(addInstance("shop", "shop-3"))
		w.update(stopInstance("shop-1"))
		w.expect("backends", backendsOf(w.node("a").state), "[shop-2]")
		w.broken.Store(false)
		w.pass(retryAfter)
		w.expect("backends", backendsOf(w.node("a").state), "[shop-2 shop-3]")
		w.expect("marked", w.marked(), "[shop-2 shop-3]")
	})
}

func TestLinksAreReleased(t *testing.T) {
	inWorld(t, func(w *world) {
		w.enable("a", "b", "c")
		w.addService("blue", "shop", 1, cluster.Route{Host: "shop.blue.example"})
		w.set("b", func(n *fakeNode) { n.lag = time.Second })
		w.set("c", func(n *fakeNode) { n.down = true })
		w.update(func(tx store.Tx) error { return state.Domains.Delete(tx, "blue.example") })
		w.expect("links", w.links(), "[b=172.16.0.252 c=172.16.0.251]")
		w.pass(4 * time.Minute)
		w.expect("links", w.links(), "[c=172.16.0.251]")
		w.lead()
		w.pass(time.Minute + time.Second)
		w.expect("links", w.links(), "[]")
	})
}

func TestFullSubnet(t *testing.T) {
	inWorld(t, func(w *world) {
		w.update(edit(state.Tenants, "blue", func(t *cluster.Tenant) { t.SubnetBits = 29 })) // five addresses
		s := w.addService("blue", "shop", 2, cluster.Route{Host: "shop.blue.example"})
		w.update(edit(state.Services.Table, "shop", func(s *cluster.Service) { s.Spec.Count = 3 }))
		w.setState("a", cluster.NodeMissing)
		w.enable("a", "b")
		w.expect("links", w.links(), "[b=172.16.0.5]")
		w.setState("a", cluster.NodeReady)
		site := w.node("a").state.Sites[s.Subnet]
		w.expect("routes and backends without a link", fmt.Sprint(len(site.Routes), len(site.Backends)), "1 0")
		if got := w.row("a").Subnets[s.Subnet]; !strings.Contains(got, "172.16.0.0/29 has no free address") || len(w.row("b").Subnets) > 0 {
			w.t.Errorf("the rows are %+v and %+v", w.row("a"), w.row("b"))
		}
		w.update(edit(state.Services.Table, "shop", func(s *cluster.Service) { s.Spec.Count = 2 }))
		w.expect("links", w.links(), "[a=172.16.0.4 b=172.16.0.5]")
		w.expect("problems", w.row("a").Subnets, "map[]")
	})
}

func TestChallengesAreListedOnceConfirmed(t *testing.T) {
	inWorld(t, func(w *world) {
		w.shop()
		w.set("b", func(n *fakeNode) { n.lag = time.Second })
		challenge := func(token string) {
			w.update(func(tx store.Tx) error {
				return state.HostCertificates.Put(tx, cluster.HostCertificate{Name: "shop.blue.example", Tenant: "blue", Challenge: cluster.HTTPChallenge{Token: token}})
			})
		}
		challenge("t1")
		w.expect("tokens", fmt.Sprint(w.row("a").Challenges, w.row("b").Challenges), "[t1] []")
		w.expect("answered", w.node("a").state.Settings.Challenges["shop.blue.example"].Token, "t1")
		w.pass(time.Second)
		w.expect("tokens", w.row("b").Challenges, "[t1]")
		challenge("")
		w.expect("tokens", w.row("a").Challenges, "[]")
	})
}

func TestProblemsOfNodes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.update(edit(state.Nodes, "b", func(n *cluster.Node) { n.Features = nil }))
		w.shop()
		w.expect("problem of an old node", w.row("b").Problem, "its version of ciao has no ingress; upgrade it")
		w.expect("links", w.links(), "[a=172.16.0.253]")
		w.join("b")
		w.expect("backends after its upgrade", backendsOf(w.node("b").state), "[shop-1 shop-2]")

		w.set("a", func(n *fakeNode) { n.problem = "port 443 is taken" })
		w.lead()
		w.expect("problem", w.row("a").Problem, "port 443 is taken")
		w.set("a", func(n *fakeNode) { n.problem = "" })

		w.set("b", func(n *fakeNode) { n.down = true })
		w.setState("b", cluster.NodeMissing)
		w.pass(time.Hour + time.Millisecond)
		w.set("b", func(n *fakeNode) { n.down = false })
		w.expect("connected", w.row("b").Connected, false)
		w.setState("b", cluster.NodeReady)
		w.expect("connected as soon as it is back", w.row("b").Connected, true)
		w.expect("events", w.events(), "[Failed:b Recovered:b Failed:a Recovered:a Failed:b Recovered:b]")
	})
}

func TestDeletedNode(t *testing.T) {
	inWorld(t, func(w *world) {
		w.shop()
		remove := func(id string) {
			w.set(id, func(n *fakeNode) { n.down = true })
			w.update(func(tx store.Tx) error { return state.Nodes.Delete(tx, id) })
		}
		remove("b")
		w.expect("nodes", route.Settings(w.db.Latest()).Nodes, "[a]")
		w.expect("links", w.links(), "[a=172.16.0.253]")
		w.set("b", func(n *fakeNode) { n.down = false })
		w.join("b")
		w.expect("it serves after its return", w.node("b").state.Settings.Enabled, false)
		remove("a")
		w.expectIdle()
	})
}

func TestRestoredStoreStopsUnknownProxies(t *testing.T) {
	inWorld(t, func(w *world) {
		w.stop()
		w.enable()
		w.set("c", func(n *fakeNode) { n.state.Settings.Enabled = true })
		w.update(func(tx store.Tx) error { return state.Unsettle(tx, "c") })
		w.lead()
		w.expectIdle()
	})
}

func TestSettlingStopsUnknownProxies(t *testing.T) {
	for _, enabled := range []bool{false, true} {
		inWorld(t, func(w *world) {
			if enabled {
				w.enable("a")
			}
			w.set("c", func(n *fakeNode) { n.state.Settings.Enabled = true })
			w.update(func(tx store.Tx) error { return state.Unsettle(tx, "c") })
			w.expect("it serves before", w.node("c").state.Settings.Enabled, true)
			w.update(func(tx store.Tx) error { _, err := state.Settle(tx); return err })
			w.expect("it serves afterwards", w.node("c").state.Settings.Enabled, false)
			w.enable()
			w.expectIdle()
		})
	}
}

func TestNewLeaderFinishesTheRemoval(t *testing.T) {
	inWorld(t, func(w *world) {
		w.shop()
		w.broken.Store(true)
		w.enable()
		w.stop()
		w.broken.Store(false)
		w.lead()
		w.expectIdle()
	})
}

func TestFloatingAddressLeavesAFailedNode(t *testing.T) {
	down := func(w *world) { w.set("a", func(n *fakeNode) { n.down = true }) }
	for _, c := range []struct {
		name string
		fail func(*world)
		want time.Duration
	}{
		{"it has left the scheduler", func(w *world) { w.setState("a", cluster.NodeMissing) }, 0},
		{"its proxy has a problem", func(w *world) { w.set("a", func(n *fakeNode) { n.problem = "it crashes" }) }, 0},
		{"it is removed", func(w *world) { w.enable("b") }, 0},
		{"its stream breaks", down, time.Second},
		{"it is silent", func(w *world) { w.set("a", func(n *fakeNode) { n.hung = true }) }, routing.Silence},
		{"it has died with the leader", func(w *world) { w.stop(); down(w); w.lead() }, routing.Silence},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.float()
				if c.fail(w); c.want > 0 {
					w.pass(c.want - time.Millisecond)
					w.expect("holder before", w.holder(), "a")
					w.pass(time.Millisecond)
				}
				w.expect("holder", w.holder(), "b")
				w.expect("b holds it", w.row("b").HoldsAddress, true)

				w.set("a", func(n *fakeNode) { n.down, n.hung, n.problem = false, false, "" })
				w.join("a")
				w.pass(time.Hour)
				w.expect("holder after a's return", w.holder(), "b")
				w.expect("a holds it", w.node("a").state.Settings.Holds, false)
			})
		})
	}
}

// float gives a the floating address, beside b.
func (w *world) float() {
	w.shop()
	w.configure(func(i *cluster.Ingress) { i.Address = netip.MustParseAddr("192.0.2.50") })
	w.expect("first holder", w.holder(), "a")
}

func TestFloatingAddressSurvivesRestarts(t *testing.T) {
	inWorld(t, func(w *world) {
		w.float()
		w.stop()
		w.set("a", func(n *fakeNode) { n.lag = 5 * time.Second })
		w.lead()
		w.pass(time.Minute)
		w.expect("events after a new leader", w.events(), "[AddressMoved:a]")

		// The launcher restarts, and its machine keeps the address meanwhile.
		w.set("b", func(n *fakeNode) { n.blocked = true })
		w.set("a", func(n *fakeNode) { n.down, n.lag = true, time.Second })
		w.pass(20 * time.Second)
		w.expect("holder", w.holder(), "b")
		w.set("a", func(n *fakeNode) { n.down = false })
		for range 20 {
			w.pass(time.Second / 2)
			w.expect("a keeps it", w.node("a").state.Settings.Holds, true)
		}
		w.expect("holder", w.holder(), "a")
	})
}

func TestNodesThatCannotClaimTheAddressTakeTurns(t *testing.T) {
	inWorld(t, func(w *world) {
		w.enable("a", "b", "c")
		w.set("a", func(n *fakeNode) { n.blocked = true })
		w.set("b", func(n *fakeNode) { n.blocked = true })
		w.configure(func(i *cluster.Ingress) { i.Address = netip.MustParseAddr("192.0.2.50") })
		w.pass(89 * time.Second)
		w.expect("problem", w.row("a").AddressProblem, "it is taken")
		w.pass(time.Hour)
		w.expect("events", w.events(), "[AddressMoved:a AddressMoved:b AddressMoved:c]")
		w.configure(func(i *cluster.Ingress) { i.Address = netip.Addr{} })
		w.expect("holder without an address", w.holder(), "")
	})
}

func TestPortsGetLinksWithoutRoutes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.enable("a")
		mail := w.addService("blue", "mail", 1)
		publish := func(at cluster.PortAddress) {
			w.update(edit(state.Services.Table, "mail", func(s *cluster.Service) {
				s.Current.Spec.Ports = []cluster.PortSpec{{Port: 7, Last: 8, Published: 25, Protocol: cluster.UDP, Address: at}}
			}))
		}
		publish(cluster.AtIngress)
		w.expect("links", len(w.links()), 1)
		w.expect("ports", w.node("a").state.Sites[mail.Subnet].Ports, "[25/udp 26/udp]")
		publish(cluster.AtCNCI)
		w.expect("links", w.links(), "[]")
		w.expect("sites", len(w.node("a").state.Sites), 0)
	})
}
