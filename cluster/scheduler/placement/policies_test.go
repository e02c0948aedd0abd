package placement_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/scheduler/placement"
)

// lettered returns a cluster of empty nodes a, b, c and so on, which also run CNCIs.
func lettered(policy placement.Policy, nodes int) *placement.Cluster {
	c := newClusterWith(policy)
	for i := range nodes {
		id := string(rune('a' + i))
		s := status("host-" + id)
		s.Roles, s.Kinds = append(s.Roles, cluster.Network), append(s.Kinds, cluster.KindCNCI)
		s.Labels = map[string]string{"name": id}
		join(c, id, s)
	}
	return c
}

// sequence places requests and returns the letters of their nodes.
func sequence(t *testing.T, c *placement.Cluster, requests ...payload.PlacementRequest) (nodes string) {
	t.Helper()
	for _, r := range requests {
		decision, failure := c.Place(r, epoch)
		if failure != nil {
			t.Fatalf("%s: %s", r.Instance, failure.Reason)
		}
		nodes += decision.Node
	}
	return nodes
}

// script makes a request of each word: the tenant's letter, then the workload's name. Workload cnci
// is a CNCI. A suffix @b requires the label of node b, and a suffix :pack names a policy.
func script(words string) (requests []payload.PlacementRequest) {
	for i, word := range strings.Fields(words) {
		r := want(fmt.Sprint("i", i), 1, 10)
		word, policy, _ := strings.Cut(word, ":")
		word, label, labelled := strings.Cut(word, "@")
		r.Tenant, r.Workload, r.Placement = word[:1], word[1:], cluster.PlacementPolicy(policy)
		if labelled {
			r.Labels = map[string]string{"name": label}
		}
		if r.Workload == "cnci" {
			r.Kind, r.Role, r.Workload = cluster.KindCNCI, cluster.Network, ""
		}
		requests = append(requests, r)
	}
	return requests
}

func TestOrderOfNodes(t *testing.T) {
	for name, test := range map[string]struct {
		policy         placement.Policy
		nodes          int
		requests, want string
	}{
		"one workload":                   {placement.RoundRobin{}, 3, "T1 T1 T1 T1", "abca"},
		"one node":                       {placement.RoundRobin{}, 1, "T1 T1 T2", "aaa"},
		"workloads one after the other":  {placement.RoundRobin{}, 5, "T1 T1 T2 T3 T3 U1 U1", "abcdeab"},
		"interleaved workloads":          {placement.RoundRobin{}, 2, "T1 T2 T1 T2 T1 T2", "abbaab"},
		"new workloads beside an old":    {placement.RoundRobin{}, 2, "T1 T1 T2 T1 T1 T3 T1 T1 T4", "abaabbaba"},
		"interleaved tenants":            {placement.RoundRobin{}, 2, "T1 U1 T2 U2 T3 U3", "abbaab"},
		"CNCIs between tenants":          {placement.RoundRobin{}, 2, "Tcnci T1 Ucnci U1 Vcnci V1", "aabbaa"},
		"restricted workloads between":   {placement.RoundRobin{}, 3, "T1 T2@c T3 T4@c T5", "acbcc"},
		"other policies between":         {placement.RoundRobin{}, 3, "T1 U1:pack T1 U1:pack T1", "aabac"},
		"first-fit beside round-robin":   {placement.FirstFit{}, 3, "T1 U1:round-robin U1:round-robin T1", "aaba"},
		"a newer controller's policy":    {placement.RoundRobin{}, 2, "T1:future T1:future", "ab"},
		"pack follows the fullest":       {placement.Pack{}, 3, "U1@b:spread T1 T1", "bbb"},
		"pack is not led by an emptier":  {placement.Pack{}, 3, "T1 T1 U1@c T1", "aaca"},
		"e-pvm on one node":              {placement.EPVM{}, 1, "T1 T1", "aa"},
		"e-pvm without samples balances": {placement.EPVM{}, 2, "U1@a U1@a T1 T1", "aabb"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := sequence(t, lettered(test.policy, test.nodes), script(test.requests)...); got != test.want {
				t.Errorf("%s went to %s, want %s", test.requests, got, test.want)
			}
		})
	}
}

// However many workloads a tenant starts, other tenants keep their turn, and so does a workload of
// its own that is in use.
func TestRoundRobinForgetsOnlyIdleCursors(t *testing.T) {
	c, count := lettered(placement.RoundRobin{}, 3), 0
	place := func(tenant, workload string) string {
		count++
		r := want(fmt.Sprint("i", count), 1, 10)
		r.Tenant, r.Workload = tenant, workload
		node := sequence(t, c, r)
		c.Report(node, report(r.Instance, 1, cluster.Gone, 0))
		return node
	}
	quiet, busy := place("quiet", "web"), ""
	place("noisy", "idle")
	for i := range 3000 {
		if i%500 == 0 {
			busy += place("noisy", "busy")
		}
		place("noisy", fmt.Sprint(i))
	}
	quiet += place("quiet", "web")
	last := place("noisy", "last")
	if idle := place("noisy", "idle"); quiet != "ab" || busy != "cabcab" || last+idle != "ab" {
		t.Errorf("quiet: %s, busy: %s, last and idle: %s%s", quiet, busy, last, idle)
	}
}

func TestPackTakesTheFullestThatFits(t *testing.T) {
	c := lettered(placement.Pack{}, 3)
	c.Report("b", report("x", 1, cluster.Active, 500))
	c.Report("c", report("y", 1, cluster.Active, 800))
	decision, _ := c.Place(want("i", 1, 300), epoch)
	if want := "the fullest of 2 nodes with room (pack); skipped: 1 without enough free memory"; decision.Node != "b" || decision.Explanation != want {
		t.Errorf("%+v, want b: %s", decision, want)
	}
	if again, _ := c.Place(want("i", 1, 300), epoch); again != decision {
		t.Errorf("asked again: %+v", again)
	}
}

// measuring is the sample of a node with 2 processors and 1000 MiB.
func measuring(load float64, usedMiB int64) cluster.NodeStatistics {
	return cluster.NodeStatistics{Load: load, CPUs: 2, Memory: cluster.Amount{TotalMiB: 1000, AvailableMiB: 1000 - usedMiB}}
}

func TestEPVM(t *testing.T) {
	idle, overloaded := measuring(0, 0), measuring(8, 900)
	type samples = [2]cluster.NodeStatistics
	for name, test := range map[string]struct {
		samples  samples // of the loser and the winner
		promised [2]int64
		age      time.Duration // of the loser's sample
	}{
		"measured load":            {samples: samples{measuring(1, 0), idle}},
		"measured memory":          {samples: samples{measuring(0, 500), idle}, promised: [2]int64{0, 400}},
		"promised memory":          {samples: samples{idle, measuring(0, 400)}, promised: [2]int64{500, 0}},
		"the larger, not the sum":  {samples: samples{measuring(0, 500), measuring(0, 400)}, promised: [2]int64{0, 400}},
		"both overloaded":          {samples: samples{measuring(20, 0), measuring(10, 0)}},
		"an infinite load":         {samples: samples{measuring(math.Inf(1), 0), overloaded}},
		"no sample":                {samples: samples{{}, overloaded}},
		"an old sample":            {samples: samples{idle, overloaded}, age: time.Minute},
		"an unknown load":          {samples: samples{measuring(-1, 0), overloaded}},
		"a load that is no number": {samples: samples{measuring(math.NaN(), 0), overloaded}},
		"impossible memory":        {samples: samples{measuring(0, -1), overloaded}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, ids := range []string{"ab", "ba"} {
				c := lettered(placement.EPVM{}, 2)
				for i, taken := range []time.Time{epoch.Add(-test.age), epoch} {
					c.Report(ids[i:i+1], report(fmt.Sprint("x", i), 1, cluster.Active, test.promised[i]))
					c.Sample(ids[i:i+1], test.samples[i], taken)
				}
				if got := sequence(t, c, want("i", 1, 10)); got != ids[1:] {
					t.Errorf("placed on %s, want %s", got, ids[1:])
				}
			}
		})
	}
}

func TestEPVMSharesABatchBetweenSamples(t *testing.T) {
	c := lettered(placement.EPVM{}, 2)
	c.Sample("a", measuring(1, 600), epoch)
	c.Sample("b", measuring(1, 610), epoch)
	if diff := cmp.Diff(map[string]int{"a": 3, "b": 3}, placeMany(t, c, 6)); diff != "" {
		t.Errorf("instances by node (-want +got):\n%s", diff)
	}
}

// 5000 to the power of a huge load would be infinite, and the marginal cost no number.
func TestEPVMInALargeCluster(t *testing.T) {
	c := newClusterWith(placement.EPVM{})
	for i := range 5000 {
		join(c, fmt.Sprint(i), status(fmt.Sprint("host-", i)))
		c.Sample(fmt.Sprint(i), measuring(1000, 0), epoch)
	}
	c.Sample("7", measuring(30, 0), epoch)
	if got := sequence(t, c, want("i", 1, 10)); got != "7" {
		t.Errorf("placed on %s, want 7", got)
	}
}

// Cached results of the filters hold neither for other requests nor after a node has changed.
func TestEarlierRequestsDoNotHideFilters(t *testing.T) {
	type request = payload.PlacementRequest
	for filter, change := range map[string]func(*placement.Cluster, *request){
		"node":      func(_ *placement.Cluster, r *request) { r.Node = "b" },
		"hostname":  func(_ *placement.Cluster, r *request) { r.Hostname = "b" },
		"labels":    func(_ *placement.Cluster, r *request) { r.Labels = map[string]string{"name": "b"} },
		"role":      func(_ *placement.Cluster, r *request) { r.Role = "other" },
		"kind":      func(_ *placement.Cluster, r *request) { r.Kind = cluster.KindVM },
		"features":  func(_ *placement.Cluster, r *request) { r.Features = cluster.Features() },
		"storage":   func(_ *placement.Cluster, r *request) { r.Storage = cluster.StorageCeph },
		"avoid":     func(_ *placement.Cluster, r *request) { r.Avoid = []string{"a"} },
		"together":  func(_ *placement.Cluster, r *request) { r.Beside = "b" },
		"spread":    func(_ *placement.Cluster, r *request) { r.Spread = "g" },
		"connected": func(c *placement.Cluster, _ *request) { c.Disconnected("a") },
		"inventory": func(c *placement.Cluster, _ *request) { c.Connected("a", nil) },
		"ready":     func(c *placement.Cluster, _ *request) { c.Status("a", cluster.NodeMaintenance, status("a")) },
		"full":      func(c *placement.Cluster, _ *request) { c.Status("a", cluster.NodeFull, status("a")) },
		"memory":    func(c *placement.Cluster, _ *request) { c.Report("a", report("x", 1, cluster.Active, 990)) },

		"architecture": func(_ *placement.Cluster, r *request) { r.Architecture = cluster.ARM64 },
	} {
		c, member, r := lettered(nil, 1), want("member", 1, 1), want("i", 1, 10)
		member.Spread = "g"
		sequence(t, c, member, want("plain", 1, 1))
		change(c, &r)
		if _, failure := c.Place(r, epoch); failure == nil || failure.Refusals[0].Filter != filter {
			t.Errorf("want a refusal by filter %s, got %+v", filter, failure)
		}
	}
}

// A search counts full nodes alike with and without cached results, and does not take the room of
// a restarted instance for used.
func TestFullNodesAreCountedAgain(t *testing.T) {
	c, busy := lettered(nil, 3), report("y", 1, cluster.Active, 1)
	busy.Resources.CPU = 4 * cluster.VCPU
	c.Report("a", report("x", 1, cluster.Active, 1000))
	c.Report("b", busy)
	c.Report("c", report("z", 1, cluster.Active, 1000))
	for range 2 {
		_, failure := c.Place(want("i", 1, 10), epoch)
		if diff := cmp.Diff([]payload.Refusal{{Filter: "memory", Nodes: 2}, {Filter: "cpu", Nodes: 1}}, failure.Refusals); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	}
	if got := sequence(t, c, want("z", 2, 1000)); got != "c" {
		t.Errorf("restarted on %s, want c", got)
	}
}

func TestMoreClassesOfRequestsThanAreCached(t *testing.T) {
	c := lettered(nil, 1)
	sequence(t, c, want("plain", 1, 1))
	for i := range 200 {
		r := want("i", 1, 1)
		r.Labels = map[string]string{"zone": fmt.Sprint(i)}
		if _, failure := c.Place(r, epoch); failure == nil {
			t.Fatalf("placed without the label zone=%d", i)
		}
	}
}
