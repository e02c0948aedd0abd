package placement_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/scheduler/placement"
)

// randomQuestion is about a few instances of one of a few workloads, some with labels or a group.
func randomQuestion(random *rand.Rand, id string) payload.Question {
	r := want(id, 1, 20+random.Int64N(300))
	r.Tenant, r.Workload = fmt.Sprint(random.IntN(2)), fmt.Sprint(random.IntN(4))
	count := 1 + random.IntN(4)
	switch random.IntN(6) {
	case 0:
		r.Labels = map[string]string{"zone": "1"}
	case 1:
		r.Spread = "apart"
	case 2:
		r.Together, r.Others = id, r.Resources.Times(count-1)
	}
	return payload.Question{Request: r, Count: count}
}

// placeAll places the instances of a question as a controller would, and returns what happened.
func placeAll(c *placement.Cluster, q payload.Question) (answer payload.Answer) {
	counts := map[string]int{}
	for k := range q.Count {
		request := q.Request
		request.Instance += fmt.Sprint("-real-", k)
		if k > 0 && request.Together != "" {
			request.Beside, request.Others = answer.Nodes[0].Node, cluster.Resources{}
		}
		decision, failure := c.Place(request, epoch)
		if failure != nil {
			answer.Refusal, answer.Permanent = failure.Reason, failure.Permanent
			break
		}
		if k == 0 {
			answer.Explanation = decision.Explanation
		}
		if counts[decision.Node]++; counts[decision.Node] == 1 {
			answer.Nodes = append(answer.Nodes, payload.NodeCount{Node: decision.Node})
		}
	}
	for i, n := range answer.Nodes {
		answer.Nodes[i].Instances = counts[n.Node]
	}
	return answer
}

// Two equal clusters are filled until they refuse. One is asked before each placement, and also
// about instances that never come. Its answers must come true, and it must decide like its twin.
func TestRehearsalPredictsAndChangesNothing(t *testing.T) {
	for _, name := range cluster.PlacementPolicies() {
		t.Run(string(name), func(t *testing.T) {
			asked, twin := newClusterWith(placement.Named(name)), newClusterWith(placement.Named(name))
			for n := range 24 {
				s := status(fmt.Sprint("host-", n))
				s.Labels = map[string]string{"zone": fmt.Sprint(n % 3)}
				join(asked, fmt.Sprint(n), s)
				join(twin, fmt.Sprint(n), s)
			}
			random, refused := rand.New(rand.NewPCG(1, 2)), 0
			for round := range 40 {
				var questions []payload.Question
				for k := range 4 {
					questions = append(questions, randomQuestion(random, fmt.Sprint(round, "-", k)))
				}
				answers := asked.Rehearse(questions, epoch).Answers()
				for k, q := range questions[:2] {
					real := placeAll(asked, q)
					if diff := cmp.Diff(real, answers[k], cmpopts.IgnoreFields(real, "Policy", "Skipped", "Compared")); diff != "" {
						t.Fatalf("round %d (-real +explained): %s", round, diff)
					}
					if diff := cmp.Diff(placeAll(twin, q), real); diff != "" {
						t.Fatalf("round %d (-never asked +asked): %s", round, diff)
					}
					if real.Refusal != "" {
						refused++
					} else if answers[k].Compared[0].Node != real.Nodes[0].Node {
						t.Fatalf("round %d: the shares %v do not begin with node %s", round, answers[k].Compared, real.Nodes[0].Node)
					}
				}
			}
			if refused == 0 {
				t.Error("the cluster never filled up")
			}
		})
	}
}

// The node of a placed instance comes first even if it is full, and counts the instance once.
func TestRehearsalComparesTheNodeOfAnInstance(t *testing.T) {
	c := newClusterWith(placement.Pack{})
	join(c, "empty", status("empty"))
	join(c, "half", status("half"), report("x", 1, cluster.Active, 500))
	join(c, "own", status("own"), report("web", 1, cluster.Active, 200), report("y", 1, cluster.Active, 100))
	join(c, "tight", status("tight"), report("z", 1, cluster.Active, 900))
	c.Status("own", cluster.NodeFull, status("own"))
	got := c.Rehearse([]payload.Question{{Request: want("web", 1, 200), On: "own"}}, epoch).Answers()
	expected := []payload.Answer{{
		Policy:   cluster.PlacePack,
		Compared: []payload.NodeShare{{Node: "own", Share: 0.3}, {Node: "half", Share: 0.7}, {Node: "empty", Share: 0.2}},
		Skipped:  []payload.Skipped{{Filter: "memory", Nodes: 1, Description: "without enough free memory"}},
	}}
	if diff := cmp.Diff(expected, got); diff != "" {
		t.Errorf("(-want +got): %s", diff)
	}
}
