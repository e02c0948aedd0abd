package restore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// instancesPerStep keeps a transaction within the store's limits.
const instancesPerStep = 16

// advance executes the next step of a restore, unless that step is the node's task.
func advance(tx store.Tx, s situation) error {
	next := plan(s)
	next.instances = next.instances[:min(len(next.instances), instancesPerStep)]
	r := &s.restore
	r.Reason = state.Clip(next.reason)
	switch next.action {
	case run:
		return nil
	case stop, resume:
		r.Resume = slices.DeleteFunc(slices.Clone(r.Resume), func(id string) bool { return slices.Contains(next.instances, id) })
		for _, id := range next.instances {
			if err := changeInstance(tx, id, func(i *cluster.Instance) { turn(r, i, next.action) }); err != nil {
				return err
			}
		}
	case begin:
		r.State = cluster.CopyRunning
	case place:
		if err := s.place(tx); err != nil {
			return err
		}
	case fail:
		outcome := unchanged
		if r.State == cluster.CopyRunning && (s.before == nil || s.before.State == cluster.CopyReady) {
			outcome = unknown // its task may have run
		}
		return s.fail(tx, next.reason, outcome)
	case abandon:
		r.State, r.Progress, r.Finished = cluster.CopyFailed, cluster.CopyProgress{}, time.Now().UTC()
	}
	return state.Restores.Put(tx, *r)
}

// turn stops an instance for a restore, or restarts it.
func turn(r *cluster.Restore, i *cluster.Instance, how action) {
	switch {
	case how == stop && i.Desired == cluster.WantActive:
		i.Desired, r.Resume = cluster.WantStopped, append(r.Resume, i.ID)
	case how == resume && i.Desired == cluster.WantStopped && state.Ended(i.State) && !i.Retired && !i.Member.Kept && !i.Member.Restarting && !state.IsHeld(*i):
		state.Restart(i, time.Now().UTC())
	}
}

func changeInstance(tx store.Tx, id string, change func(*cluster.Instance)) error {
	i, err := state.Instances.Get(tx, id)
	if err != nil {
		return nil
	}
	change(&i)
	return state.Instances.Put(tx, i)
}

func (s *situation) changeVolumes(tx store.Tx, change func(*cluster.Volume)) (err error) {
	for _, v := range s.volumes {
		change(&v)
		err = errors.Join(err, state.Volumes.Put(tx, v))
	}
	return err
}

// chooseNode returns the node for a restore: the one that has or must have its targets, or else any
// node that suits the restore and its instances. It returns "" if there is none.
func (s *situation) chooseNode(r store.Reader) string {
	node := s.restore.Node
	for _, v := range s.volumes {
		node = cmp.Or(node, v.Node)
	}
	tied := slices.ContainsFunc(s.restore.Parts, func(p cluster.Part) bool { return p.Storage != cluster.StorageCeph })
	var users []cluster.Instance
	for _, i := range s.users {
		if tied && i.Desired != cluster.WantDeleted {
			node, users = cmp.Or(node, i.Node, homeOf(r, i)), append(users, i)
		}
	}
	if node == "" && tied {
		node = homeOfCompanions(r, s.volumes)
	}
	if node == "" && tied && len(users) == 0 {
		node = s.nodeOfGrants(r)
	}
	if node != "" {
		return node
	}
	return subject.ChooseNode(r, state.RestoreFeature(s.restore.Source), s.volumes, users...)
}

// nodeOfGrants returns a node with the grants of the instance that the backup is of, or "". The
// next user of its volumes probably needs them too.
func (s *situation) nodeOfGrants(r store.Reader) string {
	b := state.Backups.Peek(r, s.restore.Source.Backup)
	if b == nil || b.Subject.Instance == nil || !b.Subject.Instance.Spec.UsesGrants() {
		return ""
	}
	next := cluster.Instance{Tenant: s.restore.Tenant, Kind: cluster.KindContainer, Spec: b.Subject.Instance.Spec}
	return subject.ChooseNode(r, state.RestoreFeature(s.restore.Source), s.volumes, next)
}

// homeOfCompanions returns a connected node that stores a companion of the volumes, or "". Volumes
// are companions if a deleted service mounted both; the relation is transitive. Those services can
// be recreated only if all companions are on one node.
func homeOfCompanions(r store.Reader, volumes []cluster.Volume) string {
	seen := map[[2]string]bool{}
	for queue := slices.Clone(volumes); len(queue) > 0; queue = queue[1:] {
		v := queue[0]
		if n := state.Nodes.Peek(r, v.Node); n != nil && n.State != cluster.NodeMissing && state.Losable(v) {
			return v.Node
		}
		for _, m := range v.Remembered() {
			if service := [2]string{m.Project, m.Service}; !seen[service] {
				seen[service], queue = true, append(queue, state.VolumesLeftBy(r, v.Tenant, m.Project, m.Service)...)
			}
		}
	}
	return ""
}

// homeOf returns the node that an instance's volumes, requirements or groups tie it to, if any. A
// lost volume keeps the id of its node, but nothing can be restored there.
func homeOf(r store.Reader, i cluster.Instance) string {
	request := state.PlacementRequest(r, i, state.CompanyOf(r, i))
	nodes := []string{request.Node}
	for v := range state.Volumes.By(r, state.ByInstance, i.ID) {
		nodes = append(nodes, v.Node)
	}
	// A lost volume hides the following nodes in the request.
	if own := state.Restores.Peek(r, i.Restoring); own != nil {
		nodes = append(nodes, own.Node)
	}
	nodes = append(nodes, i.Spec.Requirements.Node, request.Beside)
	return cmp.Or(slices.DeleteFunc(nodes, func(id string) bool { return state.NodeGone(r, id) })...)
}

func (s *situation) noNode(r store.Reader) string {
	for _, i := range s.users {
		if names := state.GrantsOfGroup(r, i); len(names) > 0 {
			return fmt.Sprintf("waiting for a connected node that has %s, and suits the instances with the data; an operator can add one with %s",
				state.GrantsTitle(names), state.AddNodeCommand(r, i.Tenant, names...))
		}
	}
	return fmt.Sprintf("waiting for a connected compute node that supports %s, and suits the instances with the data", state.RestoreFeature(s.restore.Source))
}

func (s *situation) place(tx store.Tx) error {
	node := s.chooseNode(tx)
	if node == "" {
		s.restore.Reason = state.Clip(s.noNode(tx))
		s.restore.NeedsGrant = slices.ContainsFunc(s.users, func(i cluster.Instance) bool { return state.WhyGrantsAreAway(tx, i) != "" })
		return nil
	}
	s.restore.Node, s.restore.NeedsGrant = node, false
	// Concurrent restores and placements of one group must not choose different nodes.
	if err := state.SerializeTenant(tx, s.restore.Tenant); err != nil {
		return err
	}
	return s.changeVolumes(tx, func(v *cluster.Volume) {
		v.Made = v.Made || !s.restore.Intact // so that it is lost with its node
		if !v.Shared() {
			v.Node = cmp.Or(v.Node, node)
		}
	})
}

// succeed records that the targets have their data.
func (s *situation) succeed(tx store.Tx, warnings []string) error {
	r := &s.restore
	for _, warning := range warnings[:min(len(warnings), cluster.MaxProblems)] {
		r.Warnings = append(slices.Clip(r.Warnings), state.Clip(warning))
	}
	r.State, r.Reason, r.Progress, r.Finished = cluster.CopyReady, "", cluster.CopyProgress{}, time.Now().UTC()
	return errors.Join(
		s.changeVolumes(tx, func(v *cluster.Volume) { v.Restoring, v.Made = "", true }),
		changeInstance(tx, r.Instance, func(i *cluster.Instance) {
			i.Restoring, i.Node, i.Bound = "", r.Node, true
			if slices.Contains(s.stranded, i.ID) { // while pending, it would be withdrawn from that node
				state.Enter(i, cluster.Failed, subject.ReasonVolumeLost, r.Finished)
			}
			if left := i.LeftData; left != nil {
				i.LeftData = &cluster.LeftData{Node: left.Node, Lineages: left.Lineages}
			}
			if i.Kind == cluster.KindContainer {
				i.ImageVolumes = cluster.HasImageVolumes
			}
		}),
		s.tell(tx, cluster.Info, "Restored", "has finished."),
		subject.Inherit(tx, *r),
		subject.Consume(tx, *r),
		state.Restores.Put(tx, *r))
}

// outcome says what a failed restore has done to its targets.
type outcome int

const (
	unchanged outcome = iota
	unasked           // the task was not sent, but an earlier leader may have run it
	unknown
)

// fail releases the targets if they still have usable data. Otherwise they wait for a retry.
func (s *situation) fail(tx store.Tx, reason string, targets outcome) (err error) {
	r := &s.restore
	r.State, r.Reason, r.Progress, r.Intact = cluster.CopyFailed, state.Clip(reason), cluster.CopyProgress{}, r.Intact && targets != unknown
	if !r.Intact {
		return errors.Join(s.tell(tx, cluster.Error, "RestoreFailed", "has failed, and waits for a retry: "+r.Reason), state.Restores.Put(tx, *r))
	}
	r.Finished = time.Now().UTC()
	predicate := "has failed, and has changed no data: "
	switch {
	case targets == unasked:
		predicate = "has failed: "
	case s.before != nil && s.before.State != cluster.CopyLost && subject.CheckUnused(tx, r.Tenant, s.before.ID) == nil:
		s.before.State = cluster.CopyDeleting // it only duplicates the targets' data
		err = state.Snapshots.Put(tx, *s.before)
	}
	return errors.Join(err,
		s.changeVolumes(tx, func(v *cluster.Volume) { v.Restoring = "" }),
		changeInstance(tx, r.Instance, func(i *cluster.Instance) { i.Restoring = "" }),
		s.tell(tx, cluster.Error, "RestoreFailed", predicate+r.Reason),
		state.Restores.Put(tx, *r))
}

func (s *situation) tell(tx store.Tx, severity cluster.Severity, reason, predicate string) error {
	r := s.restore
	var target string
	switch {
	case r.Instance != "":
		target = "instance " + state.InstanceName(tx, r.Instance)
	case len(s.volumes) == 1:
		target = "volume " + state.VolumeName(s.volumes[0])
	default:
		target = fmt.Sprintf("volume %s and %d more", state.VolumeName(s.volumes[0]), len(s.volumes)-1)
	}
	return state.PutEvent(tx, cluster.Event{
		Severity: severity,
		Tenant:   r.Tenant,
		Node:     r.Node,
		Instance: r.Instance,
		Reason:   reason,
		Message:  "The restore of " + target + " " + predicate,
	})
}
