package members

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestVotersGrowInPairs(t *testing.T) {
	inWorld(t, func(w *world) {
		w.promote("b")
		w.waits("b", "a.example.org is restarting")
		w.pass(20)
		w.expect("a:voter b:learner")
		w.waits("b", "becomes odd")
		if s := w.status("b"); !s.Standby || !s.Up || s.Leader || s.Attention != nil {
			t.Errorf("the learner is %+v", s)
		}

		w.cut[[2]string{"b", "c"}] = true
		w.grow("c")
		w.expect("a:voter b:learner c:learner")
		w.waits("b", "b.example.org cannot connect to the store of c.example.org")
		if w.status("b").Standby {
			t.Error("a learner with a partner is on standby")
		}
		clear(w.cut)
		w.grow("d", "e", "f", "g")
		w.expect("a:voter b:voter c:voter d:voter e:voter f:learner g:learner")
		w.waits("g", "one of the five voters")
		_, err := w.api().Promote(w.t.Context(), []string{"h"})
		w.refused(err, cluster.ErrConflict, "at most 7 controllers")
		w.must(w.demote("e"))
		_, err = w.api().Promote(w.t.Context(), []string{"e"})
		w.refused(err, cluster.ErrConflict, "is taking its vote")
	})
}

func TestLostControllerIsReplaced(t *testing.T) {
	inWorld(t, func(w *world) {
		w.grow("b", "c")
		w.power("a", false)
		w.pass(1)
		w.refused(CheckReplace(w.db.Latest(), "a"), cluster.ErrConflict, "still up")
		w.grow("d")
		w.must(CheckReplace(w.db.Latest(), "a"))
		if !w.status("d").Standby || w.status("a").Attention.Cause != cluster.CauseControllerDown {
			t.Errorf("the new one is %+v, and the lost one %+v", w.status("d"), w.status("a"))
		}
		if got := Addresses(w.db.Latest()); len(got) != 4 || got[0] != w.at("b").addresses {
			t.Errorf("the addresses are %v, want four with the leader's first", got)
		}
		w.refused(w.demote("c"), cluster.ErrConflict, "first bring back or demote a.example.org")
		w.must(w.deleteNode("a"))
		w.pass(10)
		w.expect("b:voter c:voter d:voter")
		if !slices.Equal(w.revoked, []string{"controller-a"}) {
			t.Errorf("revoked %v", w.revoked)
		}
	})
}

func TestSoleControllerMovesWithItsImages(t *testing.T) {
	inWorld(t, func(w *world) {
		w.refused(w.demote("a"), cluster.ErrConflict, "last controller")
		w.promote("b")
		w.refused(w.demote("a"), cluster.ErrConflict, "last controller")
		w.at("b").missing = 1
		w.pass(20)
		w.must(w.demote("a"))
		w.refused(w.demote("b"), cluster.ErrConflict, "last controller")
		w.pass(20)
		w.expect("a:voter b:voter")
		if got := Membership(w.db.Latest(), "a"); got != "the other controllers are fetching images" || LeaderNode(w.db.Latest()) != "b" {
			t.Errorf("%s leads, and a waits because %q", LeaderNode(w.db.Latest()), got)
		}
		w.at("b").missing = 0
		w.pass(10)
		w.expect("b:voter")
		if w.at("a").hasKey || Membership(w.db.Latest(), "a") != "" {
			t.Error("the first machine is still a controller")
		}
	})
}

func TestLiveVoterStaysUntilItsSuccessorVotes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.grow("b", "c", "d")
		w.must(w.demote("a"))
		for range 10 {
			if w.pass(1); len(w.voters()) < 3 {
				t.Fatalf("the members are %+v", w.members)
			}
		}
		w.expect("b:voter c:voter d:voter")
	})
}

func TestRefusedPromotionsChangeNothing(t *testing.T) {
	for says, test := range map[string]struct {
		node string
		edit func(*cluster.Node)
	}{
		`"c.example.org": conflict: it is not connected`:          {"c", func(n *cluster.Node) { n.State = cluster.NodeMissing }},
		`it runs version "0.3"`:                                   {"c", func(n *cluster.Node) { n.Version = "0.3" }},
		"its launcher is too old":                                 {"c", func(n *cluster.Node) { n.Features = nil }},
		"it is leaving":                                           {"c", func(n *cluster.Node) { n.Leaving = true }},
		"b.example.org has the same address":                      {"c", func(n *cluster.Node) { n.Underlay = []netip.Addr{netip.MustParseAddr("192.0.2.2")} }},
		"which has the controller: conflict: it is not connected": {"a", func(n *cluster.Node) { n.State = cluster.NodeMissing }},
	} {
		inWorld(t, func(w *world) {
			w.editNode(test.node, test.edit)
			_, err := w.api().Promote(w.t.Context(), []string{"b", "c"})
			w.refused(err, cluster.ErrConflict, says)
			w.expect("")
		})
	}
	inWorld(t, func(w *world) {
		w.editNode("b", func(n *cluster.Node) { n.Hostname = "second.example.org" })
		w.editNode("c", func(n *cluster.Node) { n.Hostname = "second" })
		m := w.api()
		_, err := m.Promote(w.t.Context(), []string{"second"})
		w.refused(err, cluster.ErrConflict, "ambiguous")
		_, err = m.Promote(w.t.Context(), []string{"b", "third"})
		w.refused(err, cluster.ErrNotFound, "third")
		w.promote("a") // it is a controller already
		m.Unfit = ErrMemoryStore
		_, err = m.Promote(w.t.Context(), []string{"b"})
		w.refused(err, cluster.ErrConflict, "in memory")
		w.expect("")
	})
}

// invited promotes b, whose launcher stops once it could fetch the key.
func (w *world) invited() api.TaskProgress {
	w.at("b").idle = true
	w.promote("b")
	p := api.TaskProgress{ID: w.row("b").Task.ID}
	for _, addresses := range []cluster.ControllerAddresses{{}, w.at("b").addresses} {
		p.Addresses = addresses
		if order := w.post("b", p); order.Kind != cluster.TaskJoin || order.Wait == "" || order.Join != nil {
			w.t.Fatalf("before it is a learner, its order is %+v", order)
		}
		w.pass(5)
	}
	if order := w.post("b", p); order.Join == nil || len(order.Join.Members) != 2 || len(order.Others) != 1 || order.Settings.APINames == nil {
		w.t.Fatalf("the order of a learner is %+v", order)
	}
	return p
}

func TestKeyGoesOnlyToAnOpenPromotion(t *testing.T) {
	for name, closeIt := range map[string]func(w *world, node *string, p *api.TaskProgress){
		"another node":   func(_ *world, node *string, _ *api.TaskProgress) { *node = "c" },
		"a voter":        func(_ *world, node *string, p *api.TaskProgress) { *node, p.ID = "a", "" },
		"another task":   func(_ *world, _ *string, p *api.TaskProgress) { p.ID += "X" },
		"with a problem": func(_ *world, _ *string, p *api.TaskProgress) { p.Problem = "no room" },
		"too late":       func(*world, *string, *api.TaskProgress) { time.Sleep(promotionWindow) },
		"done":           func(w *world, _ *string, p *api.TaskProgress) { w.post("b", api.TaskProgress{ID: p.ID, Done: true}) },
		"done, and repeated": func(w *world, _ *string, p *api.TaskProgress) {
			w.post("b", api.TaskProgress{ID: p.ID, Done: true})
			w.promote("b")
			p.ID = w.row("b").Task.ID
		},
		"demoted": func(w *world, _ *string, _ *api.TaskProgress) { w.must(w.demote("b")) },
		"deleted": func(w *world, _ *string, _ *api.TaskProgress) { w.must(w.deleteNode("b")) },
		"lost": func(w *world, _ *string, _ *api.TaskProgress) {
			w.editNode("b", func(n *cluster.Node) { n.State, n.Evacuated = cluster.NodeMissing, true })
		},
		"the clock was set back": func(w *world, _ *string, _ *api.TaskProgress) {
			row := w.row("b")
			row.Since = row.Since.Add(time.Hour)
			w.must(w.write(func(tx store.Tx) error { return state.Controllers.Put(tx, row) }))
		},
	} {
		inWorld(t, func(w *world) {
			node, p := "b", w.invited()
			closeIt(w, &node, &p)
			if order := w.post(node, p); order.Join != nil || order.Settings.APINames != nil {
				t.Errorf("%s: the order is %+v", name, order)
			}
		})
	}
}

func TestNodeCannotRedirectAMember(t *testing.T) {
	for address, says := range map[string]string{
		"192.0.2.1:8896":           "a.example.org has the same address",
		"[::ffff:192.0.2.1]:08889": "a.example.org has the same address",
		"192.0.2.2:8889":           "two of its daemons",
		"127.0.0.1:8896":           "other machines cannot reach",
		"0.0.0.0:8896":             "not a host and a port",
		"b,192.0.2.9:8896":         "not a host and a port",
		"192.0.2.2:65536":          "not a host and a port",
		"":                         "not a host and a port",
	} {
		inWorld(t, func(w *world) {
			w.at("b").addresses.Store = address
			w.promote("b")
			w.pass(5)
			if w.waits("b", says); !w.status("b").Failed || len(w.members) != 1 || w.at("b").hasKey {
				t.Errorf("with %q it is %+v", address, w.status("b"))
			}
		})
	}
	inWorld(t, func(w *world) {
		p := w.invited()
		p.Addresses = w.at("h").addresses
		if w.post("b", p); w.row("b").Addresses != w.at("b").addresses {
			t.Errorf("a learner has moved to %v", w.row("b").Addresses)
		}
	})
}

func TestStuckPromotionEndsAndStartsAgain(t *testing.T) {
	inWorld(t, func(w *world) {
		p := w.invited()
		ticket := w.row("b").Ticket
		p.Problem = "port 8896 is in use"
		w.post("b", p)
		if w.promote("b"); w.status("b").Failed || w.row("b").Task.ID == p.ID || w.row("b").Ticket != ticket {
			t.Fatalf("the repeated promotion is %+v", w.row("b"))
		}
		p.ID = w.row("b").Task.ID
		w.post("b", p)
		time.Sleep(promotionWindow)
		w.pass(2)
		w.expect("a:voter b:promoting")
		if w.waits("b", "did not come up within 10m0s: port 8896 is in use"); len(w.members) != 1 || w.status("b").Attention == nil {
			t.Errorf("the members are %+v, and b is %+v", w.members, w.status("b"))
		}
		w.at("b").idle, w.at("b").addresses.Store = false, "192.0.2.2:9000"
		w.grow("b")
		if row := w.row("b"); !row.Serves() || row.Ticket == ticket || row.Addresses.Store != "192.0.2.2:9000" {
			t.Errorf("the new promotion has led to %+v", row)
		}
	})
}

func TestControllerThatCannotShareIsLoneAgain(t *testing.T) {
	inWorld(t, func(w *world) {
		w.at("a").idle = true
		w.promote("b")
		w.post("a", api.TaskProgress{ID: w.row("a").Task.ID, Problem: "port 8896 is in use"})
		w.pass(3)
		if w.waits("b", "a.example.org cannot share its store: port 8896"); !w.status("b").Failed {
			t.Error("the promotion has not failed")
		}
		w.must(w.demote("b"))
		w.pass(3)
		w.expect("")
	})
}

func TestMembersWithoutARowAreRemoved(t *testing.T) {
	inWorld(t, func(w *world) {
		w.grow("b", "c")
		w.members = append(w.members, Member{ID: 98, Address: "192.0.2.98:8896"}, Member{ID: 99, Address: "192.0.2.99:8896", Learner: true})
		if w.pass(10); len(w.members) != 3 {
			t.Errorf("the members are %+v", w.members)
		}
	})
}

func TestSettingsAreAdoptedOnceWhileAllVotersAreUp(t *testing.T) {
	inWorld(t, func(w *world) {
		w.grow("b", "c")
		a, b := w.at("a"), w.at("b")
		b.idle, b.stubborn = true, true
		w.changeSettings("a", "b")
		if w.pass(5); w.row("b").Task.Kind != cluster.TaskAdopt || a.restarts != 0 {
			t.Fatalf("b has the task %v, and the leader has restarted %d times", w.row("b").Task, a.restarts)
		}
		w.power("c", false)
		w.pass(10)
		b.idle = false
		if w.pass(10); a.restarts+b.restarts != 0 {
			t.Fatal("a voter has restarted while another was down")
		}
		w.power("c", true)
		if w.pass(30); a.restarts != 1 || b.restarts != 1 || w.status("b").Attention.Cause != cluster.CauseSettings {
			t.Errorf("they have restarted %d and %d times; b is %+v", a.restarts, b.restarts, w.status("b"))
		}
	})
}

func TestInvalidClusterFileDelaysOnlyItsOwnAdoption(t *testing.T) {
	inWorld(t, func(w *world) {
		w.grow("b", "c")
		a, b := w.at("a"), w.at("b")
		b.idle = true
		w.changeSettings("a", "b")
		w.pass(5)
		b.typo = "line 3: no such key"
		if w.pass(20); a.restarts != 1 || w.status("a").Attention != nil || w.status("b").Attention.Detail != b.typo {
			t.Fatalf("the leader has restarted %d times; b is %+v", a.restarts, w.status("b"))
		}
		b.idle, b.typo = false, ""
		if w.pass(20); b.restarts != 1 {
			t.Errorf("after the correction, b has restarted %d times", b.restarts)
		}
	})
}

func TestDemotedVoterLeadsIfItsSuccessorDies(t *testing.T) {
	inWorld(t, func(w *world) {
		w.grow("b", "c")
		w.must(errors.Join(w.demote("b"), w.demote("c")))
		w.power("a", false)
		if w.pass(10); w.row("a").Down.IsZero() || len(w.voters()) != 3 {
			t.Errorf("nobody has noticed the death, or the voters are %v", w.voters())
		}
	})
}

func TestShortSilencesAreNotRecorded(t *testing.T) {
	inWorld(t, func(w *world) {
		w.grow("b", "c")
		flap := func(silent int) {
			for range 3 {
				w.at("c").off = true
				w.pass(silent)
				w.at("c").off = false
				w.pass(1)
			}
		}
		if flap(3); w.events("ControllerDown") != 0 {
			t.Error("a restart counts as a failure")
		}
		if flap(8); w.events("ControllerDown") != 1 || w.events("ControllerRecovered") != 0 {
			t.Error("a single answer counts as a recovery")
		}
		if w.pass(1); w.events("ControllerRecovered") != 1 || !w.status("c").Up {
			t.Errorf("after two answers it is %+v", w.status("c"))
		}
	})
}

func TestOnlyADemotedControllersOwnCertificatesAreRevoked(t *testing.T) {
	inWorld(t, func(w *world) {
		w.grow("b", "c")
		w.at("c").off = true
		row := w.row("c")
		row.Report.Identities = []string{"controller-a", "h", "controller-c"}
		w.must(w.write(func(tx store.Tx) error { return state.Controllers.Put(tx, row) }))
		w.at("d").addresses, w.at("c").addresses.API = w.at("c").addresses, ""
		w.at("d").member = w.at("c").member // another node answers at its address
		w.must(w.demote("c"))
		if w.pass(10); !slices.Equal(w.revoked, []string{"controller-c"}) {
			t.Errorf("revoked %v", w.revoked)
		}
	})
}

func TestDemotionRevokesEarlierIdentitiesAndWarnsOfAnUnknownAdmin(t *testing.T) {
	for warnings, earlier := range [][]string{{"scheduler-c", "admin-c"}, {"scheduler-c"}} {
		inWorld(t, func(w *world) {
			w.grow("b", "c")
			row := w.row("c")
			row.Report.Identities = earlier
			w.must(w.write(func(tx store.Tx) error {
				return errors.Join(state.Controllers.Put(tx, row), state.Certificates.Put(tx, cluster.UserCertificate{Serial: "1", Machine: "a"}))
			}))
			w.pass(3)
			w.must(w.demote("c"))
			w.pass(10)
			if got := w.events("CertificateNotRevoked"); got != warnings || !slices.Equal(w.revoked, append([]string{"controller-c"}, earlier...)) {
				t.Errorf("with %v: %d warnings, and revoked %v", earlier, got, w.revoked)
			}
		})
	}
}

func TestLoopSleepsUntilTheFirstRow(t *testing.T) {
	inWorld(t, func(w *world) {
		w.shared = true
		m, before := w.api(), w.db.Latest().Revision()
		if due, err := m.rounds(w.db)(w.t.Context()); err != nil || !due.IsZero() || w.db.Latest().Revision() != before {
			t.Errorf("without rows, a round is due at %v: %v", due, err)
		}
		ctx, stop := context.WithCancel(w.t.Context())
		ended := make(chan error)
		go func() { ended <- m.Run(ctx, loop.Env{Store: w.db, Logger: slog.New(slog.DiscardHandler)}) }()
		time.Sleep(time.Minute)
		w.must(m.Announce(ctx)) // as after a restore
		time.Sleep(time.Minute)
		stop()
		w.must(<-ended)
		if !w.row("a").Serves() {
			t.Errorf("the row is %+v", w.row("a"))
		}
		m.Addresses = w.at("h").addresses
		if w.must(m.Announce(w.t.Context())); !slices.Equal(Addresses(w.db.Latest()), []cluster.ControllerAddresses{m.Addresses}) {
			t.Errorf("after a move the row is %+v", w.row("a"))
		}
	})
}

func TestControllersWithoutRowsAreListed(t *testing.T) {
	inWorld(t, func(w *world) {
		m := w.api()
		w.must(w.write(func(tx store.Tx) error {
			return state.Offices.Put(tx, state.Office{Key: state.Leader, Holder: "192.0.2.9:8889"})
		}))
		if list, err := m.List(w.t.Context()); err != nil || len(list) != 1 || list[0].Name != "a.example.org" || !list[0].Leader || !list[0].Up {
			t.Errorf("a lone controller lists %+v, %v", list, err)
		}
		m.Unfit = ErrExternalStore
		if list, err := m.List(w.t.Context()); err != nil || len(list) != 2 || list[0].Name != "192.0.2.9" || !list[0].Leader || list[1].Leader {
			t.Errorf("one on an external etcd lists %+v, %v", list, err)
		}
	})
}
