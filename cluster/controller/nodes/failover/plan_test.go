package failover

import (
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// cnci returns a CNCI that runs on a ready node, after some changes.
func cnci(changes ...func(*member)) *member {
	m := &member{}
	for _, change := range append([]func(*member){placed, started}, changes...) {
		change(m)
	}
	return m
}

func placed(m *member) {
	m.Node, m.State, m.Desired = "n", cluster.Starting, cluster.WantActive
	m.node.State = cluster.NodeReady
}

func started(m *member) {
	m.State, m.Underlay, m.AgentLost = cluster.Active, netip.MustParseAddr("192.0.2.1"), time.Time{}
}

func unplaced(m *member) {
	state.LeaveNode(&m.Instance)
	m.State, m.node = cluster.Pending, cluster.Node{}
}

func nodeMissing(m *member) { m.node.State = cluster.NodeMissing }
func nodeBack(m *member)    { m.node.State = cluster.NodeReady }
func agentLost(m *member)   { m.AgentLost = time.Unix(1, 0) }
func evacuated(m *member)   { m.node.Evacuated = true }
func deleted(m *member)     { m.Desired = cluster.WantDeleted }
func dead(m *member)        { nodeMissing(m); agentLost(m) }

func TestPlan(t *testing.T) {
	const obstacle = "no other node"
	refused := func(m *member) { m.Reason = "no room" }
	for _, c := range []struct {
		name string
		situation
		want   step
		outage string // its end
	}{
		{"no CNCI", situation{true, nil, nil, ""}, rest, ""},
		{"only the launcher is gone", situation{true, cnci(nodeMissing), nil, ""}, rest, ""},
		{"the node is back before the agent", situation{true, cnci(agentLost), nil, ""}, rest, "starting again on node n"},
		{"dead", situation{true, cnci(dead), nil, ""}, create, "a stand-in is starting"},
		{"dead, in an unused subnet", situation{false, cnci(dead), nil, ""}, rest, ""},
		{"dead, with an obstacle", situation{true, cnci(dead), nil, obstacle}, rest, obstacle},
		{"the stand-in finds no room", situation{true, cnci(dead), cnci(unplaced, refused), ""}, rest, "pending: no room"},
		{"the stand-in serves", situation{true, cnci(dead), cnci(), obstacle}, rest, ""},
		{"the stand-in dies", situation{true, cnci(dead), cnci(dead), ""}, dismiss, "a stand-in is starting"},
		{"the stand-in dies, with an obstacle", situation{true, cnci(dead), cnci(dead), obstacle}, rest, obstacle},
		{"the first has not caught up", situation{true, cnci(agentLost), cnci(), ""}, rest, ""},
		{"the first is back without its launcher", situation{true, cnci(nodeMissing), cnci(), ""}, rest, ""},
		{"the first is back", situation{true, cnci(), cnci(), ""}, dismiss, ""},
		{"the first is back before the stand-in serves", situation{true, cnci(nodeMissing), cnci(unplaced), ""}, dismiss, ""},
		{"the first's node is evacuated", situation{true, cnci(evacuated), cnci(), ""}, promote, ""},
		{"the first has left its node", situation{true, cnci(unplaced), cnci(), ""}, promote, ""},
		{"a retired subnet is used again", situation{true, cnci(dead, deleted), cnci(), ""}, promote, ""},
		{"the subnet is retired", situation{false, cnci(dead, deleted), cnci(), ""}, dismiss, ""},
	} {
		if got := plan(c.situation); got != c.want {
			t.Errorf("%s: step %d, want %d", c.name, got, c.want)
		}
		if got := outage(c.situation); (got == "") != (c.outage == "") || !strings.HasSuffix(got, c.outage) {
			t.Errorf("%s: outage %q, want one that ends with %q", c.name, got, c.outage)
		}
	}
}

// Whatever happens to the two CNCIs, the plan comes to rest, never trades a working gateway for one
// that does not work, and leaves no stand-in when all is well again.
func TestPlanInRandomHistories(t *testing.T) {
	works := func(s situation) bool {
		if s.standIn != nil && state.HasTakenOver(s.standIn.Instance) {
			return s.standIn.AgentLost.IsZero()
		}
		return s.first.AgentLost.IsZero() && s.first.Underlay.IsValid()
	}
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := situation{used: true, first: cnci()}
		settle := func() {
			for steps := 0; plan(s) != rest; steps++ {
				worked := works(s)
				switch plan(s) {
				case create:
					s.standIn = cnci(unplaced)
				case dismiss:
					s.standIn = nil
				case promote:
					s.first, s.standIn = s.standIn, nil
				}
				if steps > 2 || worked && !works(s) {
					t.Fatalf("seed %d: step %d in a row leads to %+v and %+v", seed, steps, s.first, s.standIn)
				}
			}
			if s.first.dead() && s.obstacle == "" && (s.standIn == nil || s.standIn.dead()) {
				t.Fatalf("seed %d: nothing stands in for a dead CNCI", seed)
			}
		}
		events := []func(*member){dead, dead, nodeMissing, nodeBack, started, started, unplaced, evacuated}
		for range 40 {
			s.obstacle = []string{"", "", "no other node"}[random.IntN(3)]
			switch m := []*member{s.first, s.standIn}[random.IntN(2)]; {
			case m == nil:
			case m.Node == "":
				placed(m)
			default:
				events[random.IntN(len(events))](m)
			}
			settle()
		}
		s.first = cnci()
		if settle(); s.standIn != nil {
			t.Fatalf("seed %d: the stand-in stays", seed)
		}
	}
}
