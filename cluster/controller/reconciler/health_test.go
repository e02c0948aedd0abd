package reconciler

import (
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestVerdictsAreRecorded(t *testing.T) {
	db := looptest.Open(t)
	i := cluster.Instance{ID: "i", Name: "web", Tenant: "t", Node: "node", Subnet: "s", Service: "v", State: cluster.Active, Desired: cluster.WantActive, Generation: 2, Restarts: 1}
	i.Spec.Health = &cluster.Health{Command: []string{"true"}}
	looptest.Write(t, db, func(tx store.Tx) error { return state.Instances.Put(tx, i) })
	r, err := New(Config{Store: db})
	require.NoError(t, err)
	n, other, run := newNetwork(new(dueNetworks)), newNetwork(new(dueNetworks)), runOf(i)
	n.observeProbe(i)
	probe := func(n *network, a *agent, run string, status cluster.HealthStatus) {
		r.probeReports(n, a, payload.CNCIState{Probing: true, Probes: []payload.ProbeReport{{Instance: "i", Run: run, Verdict: payload.Verdict{Status: status}}}})
	}
	check := func(node string, generation uint64, restarts int, status cluster.HealthStatus) {
		r.checkReport(node, payload.InstanceReport{Instance: "i", Generation: generation, Restarts: restarts, Check: payload.Verdict{Status: status}})
	}
	commit := func() store.Revision {
		require.NoError(t, r.commit(t.Context()))
		i, _ = state.Instances.Get(db.Latest(), "i")
		return db.Latest().Revision()
	}

	for _, when := range []string{"at first", "after a newer one"} {
		r.probeReports(n, n.agent, payload.CNCIState{})
		if commit(); i.Unready() != agentTooOld {
			t.Errorf("with an old agent %s: %q", when, i.Unready())
		}
		probe(n, n.agent, run, cluster.HealthPassing)
	}
	check("node", 2, 1, cluster.HealthPassing)
	ready := commit()
	for name, report := range map[string]func(){
		"a repetition":          func() { check("node", 2, 1, cluster.HealthPassing) },
		"an earlier run":        func() { probe(n, n.agent, "old", cluster.HealthFailed); check("node", 2, 0, cluster.HealthFailed) },
		"an earlier generation": func() { check("node", 1, 1, cluster.HealthFailed) },
		"another node":          func() { check("other", 2, 1, cluster.HealthFailed) },
		"another subnet":        func() { probe(other, other.agent, run, cluster.HealthFailed) },
		"a CNCI on standby":     func() { probe(n, &agent{}, run, cluster.HealthFailed) },
		"an earlier epoch":      func() { n.probes.epoch = 1; probe(n, n.agent, run, cluster.HealthFailed); n.probes.epoch = 0 },
		"a restarted checker":   func() { probe(n, n.agent, run, cluster.HealthStarting) },
		"an unknown status":     func() { probe(n, n.agent, run, "odd") },
	} {
		if report(); commit() != ready || !i.Ready() {
			t.Fatalf("%s has changed it: %+v, %+v", name, i.Probe, i.Check)
		}
	}

	for range maxFlaps {
		probe(n, n.agent, run, cluster.HealthFailing)
		commit()
		probe(n, n.agent, run, cluster.HealthPassing)
		commit()
	}
	events := 0
	for range state.AllEvents(db.Latest()) {
		events++
	}
	if events != maxFlaps {
		t.Errorf("a flapping instance has %d events", events)
	}

	restarted, _ := record(i, "node", payload.InstanceReport{Generation: 2, Restarts: 2, State: cluster.Active}, false, time.Now())
	if restarted.Probe.Status != "" || restarted.Check.Status != "" {
		t.Errorf("after a restart by its node: %+v, %+v", restarted.Probe, restarted.Check)
	}
}

// An older agent stores no probes or services, and its successor starts from what it has stored.
func TestUpgradedAgentIsConfiguredAgain(t *testing.T) {
	db := looptest.Open(t)
	r, err := New(Config{Store: db})
	require.NoError(t, err)
	n, sent := newNetwork(new(dueNetworks)), &wanted{body: payload.CNCI{Revision: 7, Probes: []payload.Probe{{Instance: "i"}}}}
	r.networks["s"], r.cncis["c"] = n, "s"
	for name, a := range map[string]*agent{"confirmed": {applied: sent}, "not confirmed": {flight: sent}} {
		n.agents["c"] = a
		r.cnciState("c", payload.CNCIState{CNCI: "c", Revision: 7, Probing: true, Connected: true})
		if a.applied != nil || a.changed.IsZero() {
			t.Errorf("%s by the older agent: the configuration counts as applied", name)
		}
	}
}

// An older agent drops the headers, also from the configuration that it stores for its successor.
func TestProbeWithoutItsHeadersDoesNotCount(t *testing.T) {
	db := looptest.Open(t)
	i := cluster.Instance{ID: "i", Name: "web", Tenant: "t", Node: "node", Subnet: "s", State: cluster.Active, Desired: cluster.WantActive}
	i.Spec.Health = &cluster.Health{Port: 80, Path: "/", Headers: map[string]string{"Host": "shop.test"}}
	looptest.Write(t, db, func(tx store.Tx) error { return state.Instances.Put(tx, i) })
	r, err := New(Config{Store: db})
	require.NoError(t, err)
	n := newNetwork(new(dueNetworks))
	n.observeProbe(i)
	for _, c := range []struct {
		canSend, sent bool
		want          cluster.HealthStatus
		configured    bool
	}{{false, false, cluster.HealthStarting, true}, {true, false, cluster.HealthStarting, false}, {true, true, cluster.HealthFailed, true}} {
		n.agent = &agent{applied: &wanted{body: payload.CNCI{Probes: n.probes.list()}}}
		report := payload.ProbeReport{Instance: "i", Run: runOf(i), Headers: c.sent, Verdict: payload.Verdict{Status: cluster.HealthFailed}}
		r.probeReports(n, n.agent, payload.CNCIState{Probing: true, SendsHeaders: c.canSend, Probes: []payload.ProbeReport{report}})
		require.NoError(t, r.commit(t.Context()))
		got, _ := state.Instances.Get(db.Latest(), "i")
		if got.Probe.Status != c.want || (n.agent.applied != nil) != c.configured {
			t.Errorf("%+v: the verdict is %+v, and the applied configuration %v", c, got.Probe, n.agent.applied)
		}
	}
}
