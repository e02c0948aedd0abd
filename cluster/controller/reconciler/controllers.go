package reconciler

import (
	"maps"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// directory follows the table of controllers. It tells nodes the controllers' addresses and their
// machines' tasks, and notices the node that died together with the last hub. It is idle while the
// table is empty.
type directory struct {
	apis, schedulers []string          // of learners and voters, the leader's first
	tasks            map[string]string // node → id of its machine's task
	down             map[string]bool   // nodes whose controllers do not answer the leader
	untold           map[string]bool   // nodes that may lack the above
	check            bool              // a node in down may have become overdue
}

// observe reads the table. leader is this controller's API address.
//
// A learner is listed before it can lead, and a voter until it is removed, which needs another
// voter. So nodes know a successor before they forget its predecessor.
func (d *directory) observe(view store.Reader, leader string, nodes map[string]*node) {
	old := *d
	*d = directory{tasks: map[string]string{}, down: map[string]bool{}, untold: old.untold, check: true}
	for c := range state.Controllers.All(view) {
		if c.Task.ID != "" {
			d.tasks[c.Node] = c.Task.ID
		}
		if c.Role != cluster.ControllerLearner && c.Role != cluster.ControllerVoter || c.Addresses.API == "" {
			continue
		}
		at := len(d.apis)
		if c.Addresses.API == leader {
			at = 0
		}
		d.apis, d.schedulers = slices.Insert(d.apis, at, c.Addresses.API), slices.Insert(d.schedulers, at, c.Addresses.Scheduler)
		if !c.Down.IsZero() {
			d.down[c.Node] = true
		}
	}
	moved := !slices.Equal(d.apis, old.apis) || !slices.Equal(d.schedulers, old.schedulers)
	if !moved && maps.Equal(d.tasks, old.tasks) {
		return
	}
	for id := range nodes {
		if moved || d.tasks[id] != old.tasks[id] {
			d.doubt(id)
		}
	}
}

// doubt has a node told again in the next round.
func (d *directory) doubt(node string) {
	if len(d.apis) == 0 {
		return
	}
	if d.untold == nil {
		d.untold = map[string]bool{}
	}
	d.untold[node] = true
}

// expire repeats the open tasks, because a node does not confirm them.
func (d *directory) expire() {
	d.check = true
	for node := range d.tasks {
		d.doubt(node)
	}
}

// reconnectTime is how long a node and its agents may take to find a new hub. It is shorter if the
// machine's controller is silent as well, as after the death of the last leader.
func (d *directory) reconnectTime(node string, t Timing) time.Duration {
	if d.down[node] {
		return t.Answer
	}
	return t.reconnectTime()
}

// tend does the directory's part of a round. It must precede tendNetworks, which clears r.doubted.
func (d *directory) tend(r *Reconciler, now time.Time) {
	if len(d.apis) == 0 || !r.linked {
		return
	}
	for id := range r.doubted { // it has connected, or all are refreshed
		d.doubt(id)
	}
	for id := range d.untold {
		// Any other node is doubted again when it connects or reports its features.
		if n := r.nodes[id]; n != nil && n.heard && slices.Contains(n.features, cluster.FeatureControllers) {
			r.order(ssntp.Configure, id, payload.Configure{Controllers: &payload.Controllers{APIs: d.apis, Schedulers: d.schedulers, Task: d.tasks[id]}})
			if d.tasks[id] != "" {
				r.deadlines.advance(subject{kind: ofControllers}, now.Add(r.timing.Answer))
			}
		}
	}
	clear(d.untold)
	if d.check {
		d.check = false
		d.markMissing(r, now)
	}
}

// markMissing records that the nodes of silent controllers have not found this hub. No scheduler
// announces that they have left, because theirs died with them.
func (d *directory) markMissing(r *Reconciler, now time.Time) {
	for id := range d.down {
		if n := r.nodes[id]; n == nil || n.heard || n.state == cluster.NodeMissing {
			continue
		}
		if due := r.since.Add(d.reconnectTime(id, r.timing)); now.Before(due) {
			r.deadlines.advance(subject{kind: ofControllers}, due)
		} else {
			r.nodeLeft(id)
		}
	}
}
