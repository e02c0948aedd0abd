package backup

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// backlog lists, by node, the ids of the subjects that a run has yet to start. With it, starting a
// backup reads only the rows around one subject, so a run takes linear time.
//
// It is only a hint. Each subject is checked against the current rows before it starts, and when
// the backlog is empty, [plan] finds any that remain. Only plan ends a run.
type backlog map[string][]string

// next returns the step that starts the next backup, or an empty step if the run must wait for a
// backup to finish. It returns false if plan must decide.
func (l backlog) next(view store.Reader, r cluster.Repository, refused map[string]string) (_ step, decided bool) {
	if len(l) == 0 || !r.Run.Unfinished() || r.State == cluster.CopyDeleting || r.ReadOnly || state.Restored(view) || refused[""] != "" {
		return step{}, false
	}
	queued, onNode := 0, map[string]int{}
	for _, active := range []cluster.CopyState{cluster.CopyPending, cluster.CopyRunning} {
		for b := range state.Backups.By(view, state.ByState, string(active)) {
			if b.Repository == r.ID {
				queued++
				onNode[b.Node]++
			}
		}
	}
	for len(l) > 0 {
		free := slices.DeleteFunc(slices.Sorted(maps.Keys(l)), func(node string) bool { return onNode[node] >= maxQueuedPerNode })
		if queued >= maxQueued || len(free) == 0 {
			return step{}, true
		}
		node := slices.MaxFunc(free, func(a, b string) int { return cmp.Compare(len(l[a]), len(l[b])) })
		id := l[node][0]
		s := around(view, r, id)
		for _, c := range s.remaining(s.backups) {
			if _, its, _ := c.Subject.Identify(); its == id && c.obstacle == "" && refused[id] == "" && onNode[c.Node] < maxQueuedPerNode {
				return step{repository: &r, add: s.backupOf(c)}, true // id stays listed, because the transaction may be retried
			}
		}
		if l[node] = l[node][1:]; len(l[node]) == 0 {
			delete(l, node)
		}
	}
	return step{}, false
}

// around returns the part of a run's situation that decides how one instance or volume is backed
// up: its volumes, the instances that compete for them, and the run's backups of those.
func around(view store.Reader, r cluster.Repository, id string) situation {
	s := situation{repository: r, inventory: emptyInventory(view), now: time.Now().UTC()}
	volumes := map[string]cluster.Volume{}
	addInstance := func(id string) {
		if i, err := state.Instances.Get(view, id); err == nil {
			s.instances[id] = i
		}
	}
	addInstance(id)
	if v, err := state.Volumes.Get(view, id); err == nil {
		volumes[id] = v
	}
	// The second pass adds the competitors' volumes, because the one with the most volumes wins.
	for range 2 {
		for instance := range s.instances {
			for v := range state.Volumes.By(view, state.ByInstance, instance) {
				volumes[v.ID] = v
			}
		}
		for _, v := range volumes {
			for _, user := range v.Users() {
				addInstance(user)
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(volumes)) {
		s.volumes = append(s.volumes, volumes[id])
	}
	for _, id := range slices.AppendSeq(slices.Collect(maps.Keys(volumes)), maps.Keys(s.instances)) {
		for _, b := range allBy(view, state.ByOriginal, id) {
			if b.Repository == r.ID && b.Run == r.Run.Number {
				s.backups = append(s.backups, b)
			}
		}
	}
	return s
}
