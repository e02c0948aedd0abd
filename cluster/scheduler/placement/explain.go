package placement

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// A Rehearsal answers questions by placing instances in a copy of a cluster. It shares nothing
// mutable with the original, so it needs no lock.
type Rehearsal struct {
	cluster   *Cluster
	nodes     []node // copies, which Answers adds to cluster
	questions []payload.Question
	now       time.Time
	beside    map[string]string // the node chosen for each group that must share one
}

// Rehearse copies what the questions can read or change. That takes time in proportion to the
// number of nodes, however many instances they have.
func (c *Cluster) Rehearse(questions []payload.Question, now time.Time) *Rehearsal {
	c.Expire(now) // as Place would
	fork := New(c.config)
	fork.known, fork.last = c.known, maps.Clone(c.last)
	var holds []string
	var groups []group
	for _, q := range questions {
		fork.turns.copyPath(&c.turns, path(&q.Request))
		if home, found := c.home[q.Request.Instance]; found {
			fork.home[q.Request.Instance] = home
			holds = append(holds, q.Request.Instance)
		}
		if q.Request.Together != "" {
			holds = append(holds, kept(&q.Request))
		}
		if q.Request.Spread != "" {
			groups = append(groups, group{q.Request.Tenant, q.Request.Spread})
		}
	}
	nodes := make([]node, len(c.nodes))
	for i, original := range c.nodes {
		nodes[i] = *original
		nodes[i].holds, nodes[i].members = subset(original.holds, holds), subset(original.members, groups)
	}
	return &Rehearsal{cluster: fork, nodes: nodes, questions: questions, now: now, beside: map[string]string{}}
}

// subset copies the entries with the given keys. It returns nil if there are none.
func subset[K comparable, V any](all map[K]V, keys []K) (some map[K]V) {
	for _, key := range keys {
		if value, found := all[key]; found {
			if some == nil {
				some = map[K]V{}
			}
			some[key] = value
		}
	}
	return some
}

// addNodes finishes the copy. Rehearse omits these allocations, because placement waits for it.
func (r *Rehearsal) addNodes() {
	for i := range r.nodes {
		n := &r.nodes[i]
		if n.holds == nil {
			n.holds = map[string]hold{}
		}
		if n.members == nil {
			n.members = map[group]int{}
		}
		r.cluster.nodes, r.cluster.position[n.id] = append(r.cluster.nodes, n), i
	}
}

// copyPath copies the cursors along one path from another tree.
func (t *turns) copyPath(from *turns, keys [4]uint64) {
	t.position = from.position
	for _, key := range keys {
		original := from.child(key)
		if original == nil {
			return
		}
		if t.young == nil {
			t.young = map[uint64]*turns{}
		}
		if t.young[key] == nil {
			t.young[key] = &turns{position: original.position}
		}
		if original == from.newest {
			t.newest = t.young[key]
		}
		t, from = t.young[key], original
	}
}

// Answers answers the questions in order. Call it once.
func (r *Rehearsal) Answers() []payload.Answer {
	r.addNodes()
	answers := make([]payload.Answer, len(r.questions))
	for i, q := range r.questions {
		if q.On != "" {
			answers[i] = r.survey(&q.Request, q.On)
		} else {
			answers[i] = r.place(q.Request, min(q.Count, cluster.MaxBatch))
		}
	}
	return answers
}

// place places count instances, and stops at the first one that finds no node.
func (r *Rehearsal) place(request payload.PlacementRequest, count int) payload.Answer {
	r.follow(&request)
	view, _ := r.cluster.choose(&request, r.now)
	answer := payload.Answer{
		Policy:   view.policy.Name(),
		Skipped:  view.refused.list(),
		Compared: view.shares(view.ranking()),
	}
	first, index := request.Instance, map[string]int{}
	for k := range count {
		if k > 0 {
			request.Instance = first + "/" + strconv.Itoa(k)
			r.follow(&request)
		}
		decision, failure := r.cluster.Place(request, r.now)
		if failure != nil {
			view, _ = r.cluster.choose(&request, r.now)
			answer.Refusal, answer.Permanent, answer.Skipped = failure.Reason, failure.Permanent, view.refused.list()
			break
		}
		if k == 0 {
			answer.Explanation = decision.Explanation
		}
		if request.Together != "" {
			r.beside[kept(&request)] = decision.Node
		}
		if _, used := index[decision.Node]; !used {
			index[decision.Node] = len(answer.Nodes)
			answer.Nodes = append(answer.Nodes, payload.NodeCount{Node: decision.Node})
		}
		answer.Nodes[index[decision.Node]].Instances++
	}
	return answer
}

// follow sends a request to the node that its group has got, as the controller would.
func (r *Rehearsal) follow(request *payload.PlacementRequest) {
	if node := r.beside[kept(request)]; node != "" {
		request.Beside, request.Others = node, none
	}
}

// survey compares the node that has an instance, which comes first, with all others. Those are
// sorted by their share: the fullest first for Pack, else the least used.
func (r *Rehearsal) survey(request *payload.PlacementRequest, on string) payload.Answer {
	view, _ := r.cluster.choose(request, r.now)
	policy := view.policy
	view = r.cluster.view(request)
	var own []scored
	start, others := 0, view.Len()
	if position, found := r.cluster.position[on]; found {
		view.Feasible(position) // for Share; the node keeps the instance even if it is full
		own, view.refused = []scored{{position: position, share: view.Share()}}, refusals{}
		start, others = position+1, others-1
	}
	for i := range others {
		if position := (start + i) % view.Len(); view.Feasible(position) {
			s := scored{position: position, share: view.Share(), cost: view.Share()}
			if policy == (Pack{}) {
				s.cost = -s.cost
			}
			view.scores = append(view.scores, s)
		}
	}
	return payload.Answer{
		Policy:   policy.Name(),
		Skipped:  view.refused.list(),
		Compared: view.shares(slices.Concat(own, view.ranking())),
	}
}

// shares reports the first nodes of a ranking.
func (n *Nodes) shares(ranking []scored) (shares []payload.NodeShare) {
	for _, s := range ranking[:min(len(ranking), compared)] {
		share := payload.NodeShare{Node: n.cluster.nodes[s.position].id, Share: s.share}
		switch {
		case s.unmeasured:
			share.Cost = -1
		case n.policy == (EPVM{}):
			share.Cost = s.cost
		}
		shares = append(shares, share)
	}
	return shares
}

// list returns the filters that refused a node, in the order in which they are applied.
func (r refusals) list() (skipped []payload.Skipped) {
	for i, count := range r {
		if count > 0 {
			skipped = append(skipped, payload.Skipped{Filter: filters[i].name, Nodes: count, Description: filters[i].words})
		}
	}
	return skipped
}
