package reconciler

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

func TestIntakeTurns(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	backlog := map[string]folded{
		"old":    {tenant: "large", left: 10_000, created: at(1)},
		"single": {tenant: "large", left: 1, created: at(2)}, // small batches do not make a small tenant
		"medium": {tenant: "medium", left: 100, created: at(3)},
		"small":  {tenant: "small", left: 2, created: at(4)},
		"broken": {tenant: "other", left: 1, created: at(0), failures: 1},
	}
	for room, want := range map[int][]string{
		window:  {"small", "old", "medium", "single", "broken"},
		0:       {"small", "broken"},
		-window: nil,
	} {
		in := newIntake()
		for id, b := range backlog {
			in.set(id, b)
		}
		var turns []string
		for id := in.next(room); id != ""; id = in.next(room) {
			turns = append(turns, id)
			if in.drop(id); id == "old" { // the tenant still has a backlog
				in.set("single", folded{tenant: "large", left: 10_000, created: at(2)})
			}
		}
		if !slices.Equal(turns, want) {
			t.Errorf("with room for %d the turns are %v, want %v", room, turns, want)
		}
	}
}

func TestIntakeWindow(t *testing.T) {
	in := newIntake()
	for n := range 4 {
		in.observeInstance(&cluster.Instance{ID: fmt.Sprint(n), Tenant: "red", State: cluster.Pending}, true)
	}
	for _, i := range []cluster.Instance{
		{ID: "0", State: cluster.Scheduled},
		{ID: "1", State: cluster.Starting},
		{ID: "2", State: cluster.Pending, Reason: "no node has room"},
		{ID: "restarted", State: cluster.Scheduled},
	} {
		in.observeInstance(&i, false)
	}
	if room := in.room(noTime); room != window-2 {
		t.Errorf("two instances are on their way, and the room is %d", room)
	}
	if room := in.room(time.Now()); room != window || len(in.arrivals) > 0 {
		t.Errorf("after their time the room is %d, and %d are remembered", room, len(in.arrivals))
	}
}

func TestLargeBatchesWaitBrieflyForOneSmallTenantAtATime(t *testing.T) {
	in, now := newIntake(), time.Now()
	until := now.Add(time.Second)
	for tenant, left := range map[string]int{"large": 1000, "small": 1, "next": 1} {
		in.set(tenant, folded{tenant: tenant, left: left})
	}
	got := []bool{in.recordTurn("small", until)}
	in.observeInstance(&cluster.Instance{ID: "0", Tenant: "small", State: cluster.Pending}, true)
	got = append(got, in.yields(now), in.yields(until))
	in.observeInstance(&cluster.Instance{ID: "0", Tenant: "small", State: cluster.Starting}, false)
	got = append(got, in.yields(now), in.recordTurn("next", until), in.recordTurn("large", until), in.recordTurn("next", until))
	if want := []bool{true, true, false, false, false, false, true}; !slices.Equal(got, want) {
		t.Errorf("large batches wait: %v, want %v", got, want)
	}
}

func TestOneTenantCannotCloseTheWindowForOthers(t *testing.T) {
	in := newIntake()
	arrive := func(tenant string, count int) {
		for n := range count {
			in.observeInstance(&cluster.Instance{ID: fmt.Sprint(tenant, n), Tenant: tenant, State: cluster.Pending}, true)
		}
	}
	arrive("red", 3*window) // those of jobs and services do not wait for it
	in.set("red", folded{tenant: "red", left: 20})
	in.set("blue", folded{tenant: "blue", left: 1000})
	if turn := in.next(in.room(noTime)); turn != "blue" {
		t.Errorf("the turn is %q, want blue", turn)
	}
	arrive("blue", window)
	if turn := in.next(in.room(noTime)); turn != "" {
		t.Errorf("%s has a turn although it has a window of its own on the way", turn)
	}
}
