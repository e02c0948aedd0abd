// Package lostnode frees instances and volumes from nodes that are lost for good, and chooses the
// backups that package restore then puts back, if the operator asks for that. It only changes rows:
// the reconciler places the instances, and the restore loop fetches the data. Start reading at
// [Abandon]; [Relocate] applies it to every node of a cluster, and [FailOver] to one group.
//
// With a restore, no instance starts without data that it had. Either the data gets a Restore in
// the transaction that frees the instance, or the instance stays stopped or failed, and the
// [Report] names the data. Without a restore, the same applies to own data that has a backup.
package lostnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// A transaction takes no further step once it has this many operations, which keeps it within the
// store's limits.
const operationsPerTransaction = 48

// Report says what becomes of the data of lost nodes.
type Report struct {
	Restored   int       // volumes, and instances with data of their own
	Restores   []string  // the ids of their restores, and of the unfinished ones of an earlier Abandon
	Oldest     time.Time // of the backups that they are restored from
	Unrestored []string  // the other data, each with the reason
}

// Abandon releases all instances and volumes from a missing node, in batches. With restore, their
// data is rolled back to the latest backups. That also works after an earlier Abandon without
// restore, except for instances that have since started elsewhere.
//
// It stops if the node reconnects. By then the node has sent its inventory, so it would never be
// told to delete anything that is released later.
func Abandon(ctx context.Context, db store.Store, node string, restore bool) (Report, error) {
	l := &loss{db: db, node: node, restore: restore}
	err := l.abandon(ctx)
	for r := range state.UnfinishedRestores(db.Latest()) {
		if restore && slices.Contains(r.LostNodes, node) && !slices.Contains(l.report.Restores, r.ID) {
			l.report.Restores = append(l.report.Restores, r.ID)
		}
	}
	l.report.Restores = slices.DeleteFunc(l.report.Restores, func(id string) bool { return superseded(db.Latest(), id) })
	return l.report, state.Classify(err)
}

// superseded reports whether a restore has failed, and its targets wait for another one. This
// happens if the restore loop fails an interrupted restore before its targets have left the lost
// node.
func superseded(view store.Reader, id string) bool {
	r := state.Restores.Peek(view, id)
	return r != nil && r.State == cluster.CopyFailed && len(subject.Remaining(view, *r).Parts) == 0
}

// loss is the state of recovering from one node's loss.
type loss struct {
	db      store.Store
	node    string // id; empty for disks that Ceph has lost
	restore bool
	parent  string // see backupOf
	report  Report
}

func (l *loss) abandon(ctx context.Context) error {
	if err := move.RollBackLost(ctx, l.db, l.node); err != nil {
		return err
	}
	volumes := func(r store.Reader) []string { return idsOf(state.Volumes, state.Volumes.By(r, state.ByNode, l.node)) }
	lostVolumes := func(r store.Reader) []string { return dispensableLast(r, state.Volumes.By(r, state.ByNode, l.node)) }
	instances := func(r store.Reader) []string {
		return idsOf(state.Instances, state.Instances.By(r, state.ByNode, l.node))
	}
	snapshots := func(r store.Reader) []string {
		return idsOf(state.Snapshots, state.Snapshots.By(r, state.ByNode, l.node))
	}
	type phase struct {
		list   func(store.Reader) []string
		change func(*step, string) error
		run    func(context.Context, []string, func(*step, string) error) error
	}
	// Volumes come first, so that unused ones do not constrain placement. A second pass covers
	// volumes that were attached meanwhile.
	phases := []phase{
		{snapshots, (*step).loseSnapshot, l.inBatches},
		{l.interrupted, (*step).interruptRestore, l.singly},
		{volumes, (*step).loseVolume, l.inBatches},
		{instances, (*step).freeInstance, l.inBatches},
		{volumes, (*step).loseVolume, l.inBatches},
	}
	if l.restore {
		phases = []phase{
			phases[0],
			phases[1],
			phases[2],
			{l.stranded, (*step).restoreStranded, l.singly},
			{instances, (*step).freeInstance, l.singly},
			phases[4],
			{lostVolumes, (*step).restoreVolume, l.singly},
		}
	}
	for _, p := range slices.Insert(phases, 0, phase{instances, (*step).freeSurvivor, l.inBatches}) {
		if err := p.run(ctx, p.list(l.db.Latest()), p.change); err != nil {
			return err
		}
	}
	return nil
}

func idsOf[T any](table *state.Owned[T], rows iter.Seq[T]) (ids []string) {
	for row := range rows {
		ids = append(ids, table.Meta(row).ID)
	}
	return ids
}

// step is one transaction of a loss.
type step struct {
	*loss
	tx   store.Tx
	name string // of the node
	now  time.Time

	refusal    error     // why an earlier attempt could not begin its restore
	restored   time.Time // of the backup whose restore it has begun
	begun      string    // the id of that restore
	unrestored []string  // the data that is not restored
}

// update runs a step, provided that the node is still missing.
func (l *loss) update(ctx context.Context, refusal error, change func(*step) error) error {
	var s step
	_, err := l.db.Update(ctx, func(tx store.Tx) (err error) {
		s = step{loss: l, tx: tx, now: time.Now().UTC(), refusal: refusal}
		if l.node != "" {
			if s.name, err = stillMissing(tx, l.node); err != nil {
				return err
			}
		}
		return change(&s)
	})
	if err == nil && s.begun != "" {
		l.report.Restores = append(l.report.Restores, s.begun)
	}
	switch {
	case err != nil:
	case len(s.unrestored) > 0:
		l.report.Unrestored = append(l.report.Unrestored, s.unrestored...)
	case !s.restored.IsZero():
		if l.report.Restored++; l.report.Restored == 1 || s.restored.Before(l.report.Oldest) {
			l.report.Oldest = s.restored
		}
	}
	return err
}

// inBatches calls change for each id, in as many transactions as necessary.
func (l *loss) inBatches(ctx context.Context, ids []string, change func(*step, string) error) error {
	for len(ids) > 0 {
		var done int
		err := l.update(ctx, nil, func(s *step) (err error) {
			for done = 0; err == nil && done < len(ids) && s.tx.Operations() < operationsPerTransaction; done++ {
				err = change(s, ids[done])
			}
			return err
		})
		if err != nil {
			return err
		}
		ids = ids[done:]
	}
	return nil
}

// singly calls change for each id in its own transaction. If a restore is refused, for example by a
// quota, it repeats the step without the restore, so that one tenant cannot block the others.
func (l *loss) singly(ctx context.Context, ids []string, change func(*step, string) error) error {
	for _, id := range ids {
		attempt := func(s *step) error { return change(s, id) }
		err := l.update(ctx, nil, attempt)
		if refused, ok := errors.AsType[refusedError](err); ok {
			err = l.update(ctx, refused.error, attempt)
		} else if errors.Is(err, store.ErrTooLarge) {
			err = l.update(ctx, err, attempt)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// stillMissing returns the name of a node, or an error if it is connected.
func stillMissing(tx store.Tx, node string) (string, error) {
	n, err := state.Nodes.Get(tx, node)
	if err != nil {
		return "", state.NoSuch("node", node)
	}
	if n.State != cluster.NodeMissing {
		return "", fmt.Errorf("node %q: %w: it has reconnected; evacuate it without --lost, so that its instances are stopped there first",
			state.NodeName(n), cluster.ErrConflict)
	}
	return state.NodeName(n), nil
}

func (s *step) loseSnapshot(id string) error {
	snapshot, err := state.Snapshots.Get(s.tx, id)
	if err != nil || snapshot.State != cluster.CopyReady {
		return nil
	}
	return state.LoseSnapshot(s.tx, snapshot, s.name)
}

// loseVolume marks a volume as lost, unless another node can create it.
func (s *step) loseVolume(id string) error {
	v, err := state.Volumes.Get(s.tx, id)
	if err != nil || v.Node != s.node {
		return nil
	}
	switch {
	case state.Reproducible(s.tx, v):
		v.Node, v.Made = "", false
	case s.restore && s.continues(v.Restoring) && v.State != cluster.VolumeLost:
		v.Node = ""
	case s.restore && s.recreatable(v):
		v.State, v.Reason, v.Node, v.Made, v.Revision = cluster.VolumeAttached, "", "", false, 0
	case state.Losable(v):
		if !s.restore && !v.Ephemeral {
			_, cause := backupOf(s.tx, subject.VolumeTarget(v), "")
			s.giveUp("volume "+state.VolumeName(v), v.Tenant, cmp.Or(cause, errors.New("it has a backup; repeat this with --restore")))
		}
		return errors.Join(s.pin(subject.VolumeTarget(v)), state.LoseVolume(s.tx, v, s.name))
	case !v.Stays() && v.State == cluster.VolumeAttached: // never used, so any node can create it
		v.Node = ""
	default:
		return nil
	}
	return state.Volumes.Put(s.tx, v)
}

// freeInstance releases an instance from the node. Its new generation invalidates any later report
// of that node. Subnets keep their stand-ins or get new CNCIs, because the agent of a lost CNCI may
// still run, and two agents must not share an identity.
func (s *step) freeInstance(id string) error {
	i, err := state.Instances.Get(s.tx, id)
	switch {
	case err != nil || i.Node != s.node:
		return nil
	case i.IsCNCI():
		return state.RemoveCNCI(s.tx, i)
	}
	reason, data := "node "+s.name+" was lost", state.DataOutsideVolumes(i)
	event := state.DiscardEvent(i, reason)
	if i.ImageVolumes == cluster.CoveredImageVolumes && !awaitsCopy(s.tx, i) { // only volumes were in use
		data = ""
	}
	lineages, leaving := i.Lineages, i.Retired && i.Bound
	state.LeaveNode(&i)
	if i.Lineages = lineages; data != "" || leaving { // it may be restored later, and no trash has the data
		if err := s.pin(subject.Target{Instance: &i}); err != nil {
			return err
		}
	}
	s.reschedule(&i, reason)
	if err := state.Instances.Put(s.tx, i); err != nil {
		return err
	}
	if s.restore {
		if err := s.restoreOwn(i, data); err != nil || !s.restored.IsZero() || len(s.unrestored) > 0 {
			return err
		}
	} else if _, found := ownBackup(s.tx, i); found {
		return s.holdForRestore(i)
	} else if data != "" && i.Restoring == "" {
		if _, cause := backupOf(s.tx, subject.Target{Instance: &i}, ""); errors.Is(cause, errOnlyDeleted) {
			return s.restoreOwn(i, data) // it only stops the instance
		}
		err = s.startEmpty(i, data)
	}
	return errors.Join(err, state.PutEvent(s.tx, event))
}

// reschedule sets the state of an instance that has left the node.
func (s *step) reschedule(i *cluster.Instance, reason string) {
	switch volume := lostVolume(s.tx, i.ID, s.node); {
	case state.Ended(i.State) || i.State == cluster.Deleting:
	case i.Spec.OnExit == cluster.RunOnce: // it may have finished, so its job must not retry it
		i.Desired = cluster.WantStopped
		state.Enter(i, cluster.Stopped, reason, s.now)
	case i.Desired == cluster.WantActive && volume != "":
		state.Enter(i, cluster.Failed, reason+", and volume "+volume+" with it", s.now)
	case i.Desired == cluster.WantActive:
		i.Generation++
		i.Displaced = i.Spec.Restart == cluster.RestartAnyNode
		state.Enter(i, cluster.Pending, reason, s.now)
	default:
		state.Enter(i, cluster.Stopped, reason, s.now)
	}
}

func awaitsCopy(r store.Reader, i cluster.Instance) bool {
	return slices.ContainsFunc(state.MountsOf(r, i.ID), func(m state.Mount) bool { return state.AwaitsCopy(m.Volume, i) })
}

// lostVolume names a volume of an instance that is lost, or has its data on a lost node; empty if
// there is none.
func lostVolume(r store.Reader, instance, node string) string {
	for v := range state.Volumes.By(r, state.ByInstance, instance) {
		if v.State == cluster.VolumeLost || node != "" && v.Node == node && v.Stays() && !state.Reproducible(r, v) {
			return state.VolumeName(v)
		}
	}
	return ""
}
