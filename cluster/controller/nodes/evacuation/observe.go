package evacuation

import (
	"cmp"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// observer reads the situation of a node.
type observer struct {
	r          store.Reader
	overcommit cluster.Overcommit
	node       cluster.Node
}

func (o observer) situation() situation {
	s := situation{ready: state.Leaving(o.node), now: time.Now()}
	for m := range state.UnfinishedMoves(o.r) {
		if m.From == o.node.ID || m.To == o.node.ID {
			s.moves = append(s.moves, m)
		}
	}
	taken := map[string]bool{} // volumes that go with their instances
	for _, group := range o.groups() {
		if slices.ContainsFunc(group, func(i cluster.Instance) bool { return state.MovesWithData(o.r, o.node, i) }) {
			c := o.ofInstances(group)
			s.items = append(s.items, c)
			for _, id := range c.volumes {
				taken[id] = true
			}
		}
	}
	for v := range state.Volumes.By(o.r, state.ByNode, o.node.ID) {
		if state.Losable(v) && !state.Reproducible(o.r, v) && !taken[v.ID] {
			s.items = append(s.items, o.ofVolume(v))
		}
	}
	for snapshot := range state.Snapshots.By(o.r, state.ByNode, o.node.ID) {
		if snapshot.State == cluster.CopyReady || snapshot.State == cluster.CopyPending || snapshot.State == cluster.CopyRunning {
			s.items = append(s.items, o.ofSnapshot(snapshot))
		}
	}
	for k := range s.items {
		o.addMoves(&s.items[k])
	}
	return s
}

// groups partitions the node's instances into those that must share a node.
func (o observer) groups() (groups [][]cluster.Instance) {
	seen := map[string]bool{}
	var add func(group []cluster.Instance, i cluster.Instance) []cluster.Instance
	add = func(group []cluster.Instance, i cluster.Instance) []cluster.Instance {
		if seen[i.ID] || i.Node != o.node.ID || i.IsCNCI() || i.Retired || i.Desired == cluster.WantDeleted {
			return group
		}
		seen[i.ID], group = true, append(group, i)
		if key := state.TogetherKey(i.Tenant, i.Spec.Requirements.Together); i.Spec.Requirements.Together != "" && !seen[key] {
			seen[key] = true
			for other := range state.Instances.By(o.r, state.ByGroup, key) {
				group = add(group, other)
			}
		}
		for v := range state.Volumes.By(o.r, state.ByInstance, i.ID) {
			for _, mount := range v.Mounts() {
				if !seen[mount.Instance] {
					other, _ := state.PeekInstance(o.r, mount.Instance)
					group = add(group, other)
				}
			}
		}
		return group
	}
	for i := range state.Instances.By(o.r, state.ByNode, o.node.ID) {
		if group := add(nil, i); len(group) > 0 {
			groups = append(groups, group)
		}
	}
	return groups
}

func (o observer) ofInstances(group []cluster.Instance) item {
	c := item{stage: instances, request: move.Request{Instance: group[0].ID}, restartable: true}
	for _, i := range group {
		c.ids = append(c.ids, i.ID)
		c.members = append(c.members, cluster.Stay{Instance: i.ID, Name: i.Name, Tenant: i.Tenant})
		if !state.Runs(i) && !state.Ended(i.State) || state.InstanceActivities(o.r, i).Delays(state.OpEvacuate) {
			o.noteChange(&c, i.Changed)
		}
		for v := range state.Volumes.By(o.r, state.ByInstance, i.ID) {
			if c.volumes = append(c.volumes, v.ID); v.State.Changing() || state.VolumeActivities(o.r, v).Delays(state.OpEvacuate) {
				o.noteChange(&c, time.Time{})
			}
		}
		withoutLive := o.node
		withoutLive.NotLive = []string{i.ID}
		c.restartable = c.restartable && !state.MovesWithData(o.r, withoutLive, i)
	}
	return c
}

func (o observer) ofVolume(v cluster.Volume) item {
	c := item{stage: volumes, request: move.Request{Volume: v.ID}, ids: []string{v.ID}}
	c.members = []cluster.Stay{{Noun: "volume", Name: state.VolumeName(v), Tenant: v.Tenant}}
	if v.State != cluster.VolumeAvailable || state.VolumeActivities(o.r, v).Delays(state.OpEvacuate) {
		i, _ := state.PeekInstance(o.r, v.Instance) // it is being deleted, or has no node
		o.noteChange(&c, i.Changed)
	}
	return c
}

func (o observer) ofSnapshot(s cluster.Snapshot) item {
	c := item{stage: snapshots, request: move.Request{Snapshot: s.ID}, ids: []string{s.ID}}
	c.members = []cluster.Stay{{Noun: "snapshot", Name: s.Name, Tenant: s.Tenant}}
	if s.Subject.Instance != nil {
		c.original = append(c.original, s.Subject.Instance.ID)
	}
	for _, v := range s.Subject.Volumes {
		c.original = append(c.original, v.ID)
	}
	if s.State != cluster.CopyReady || state.CopyActivities(s.Name, s.Arriving).Delays(state.OpEvacuate) {
		o.noteChange(&c, s.Created)
	}
	return c
}

// noteChange records when an item entered a transitional state, or the time of the request if that
// is later.
func (o observer) noteChange(c *item, since time.Time) {
	c.changing = slices.MaxFunc([]time.Time{c.changing, since, o.node.Requested}, time.Time.Compare)
}

// addMoves adds an item's current and earlier moves, and whether another may begin.
func (o observer) addMoves(c *item) {
	failedOn := map[string]int{} // by target, also before the request
	for m := range state.Moves.By(o.r, state.ByOriginal, c.ids[0]) {
		switch {
		case !m.Phase.Ended():
			c.move = &m
		case !m.Evacuation || m.From != o.node.ID || m.Withdrawn || m.Phase == cluster.MoveDone:
		case c.stage == snapshots && m.Subject != c.ids[0]: // it was to go with its original
		default:
			if m.Phase == cluster.MoveFailed && m.Cause != cluster.CauseNotLive { // such a move has tried every target
				failedOn[m.To]++
			}
			if !m.Finished.Before(o.node.Requested) {
				c.failures = append(c.failures, m)
			}
		}
	}
	sorting.Sort(c.failures, func(a, b cluster.Move) int { return a.Finished.Compare(b.Finished) })
	if c.move != nil {
		c.turn = o.turn(c.move.Instances)
		return
	}
	c.request.Options, c.request.Evacuation = o.node.MoveOptions, true
	next, refusal := move.Preview(o.r, o.overcommit, c.request)
	if c.refusal = refusal; refusal != nil {
		return
	}
	if c.turn = o.turn(next.Instances); len(failedOn) > 0 {
		c.request.To = o.otherTarget(c.request, failedOn)
	} else {
		c.request.To = o.besideOriginal(*c)
	}
}

// turn returns the first obstacle that a service of the instances raises against their move.
func (o observer) turn(instances []string) service.Turn {
	for _, id := range servicesOf(o.r, instances) {
		if s, err := state.Services.Get(o.r, id); err == nil {
			if turn := service.TurnOf(o.r, s, instances, o.node.Requested); turn.Obstacle != "" {
				return turn
			}
		}
	}
	return service.Turn{}
}

func servicesOf(r store.Reader, instances []string) (ids []string) {
	for _, id := range instances {
		if i, _ := state.PeekInstance(r, id); i.Service != "" && !slices.Contains(ids, i.Service) {
			ids = append(ids, i.Service)
		}
	}
	return ids
}

// besideOriginal returns the node of a snapshot's original if that can take it, because a rollback
// needs both on one node.
func (o observer) besideOriginal(c item) string {
	for _, id := range c.original {
		i, _ := state.PeekInstance(o.r, id)
		v, _ := state.PeekVolume(o.r, c.members[0].Tenant, id)
		if c.request.To = cmp.Or(i.Node, v.Node); c.request.To != "" && move.Check(o.r, o.overcommit, c.request) == nil {
			return c.request.To
		}
	}
	return ""
}

// otherTarget returns the suitable node on which the fewest moves of an item have failed.
func (o observer) otherTarget(request move.Request, failedOn map[string]int) string {
	nodes := slices.DeleteFunc(slices.Collect(state.Nodes.All(o.r)), func(n cluster.Node) bool { return n.ID == o.node.ID || n.Evacuated })
	sorting.SortStable(nodes, func(a, b cluster.Node) int { return cmp.Compare(failedOn[a.ID], failedOn[b.ID]) })
	for _, n := range nodes {
		if request.To = n.ID; move.Check(o.r, o.overcommit, request) == nil {
			return n.ID
		}
	}
	return ""
}
