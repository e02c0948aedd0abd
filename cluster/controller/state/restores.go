package state

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
)

// BeginRestore stores a restore, and marks its targets, whose rows must exist. The caller sets
// Tenant, Source, Instance, Parts, After and, if the source is on a node, Node.
func BeginRestore(tx store.Tx, r cluster.Restore) (cluster.Restore, error) {
	r.ID, r.State, r.Created = uuid.NewString(), cluster.CopyPending, time.Now().UTC()
	for _, part := range r.Parts {
		if part.Role != cluster.PartVolume {
			continue
		}
		v, err := Volumes.Get(tx, part.Volume)
		if err != nil {
			return r, err
		}
		if v.Restoring != "" {
			return r, BeingRestored(tx, v.Restoring, "volume", VolumeName(v))
		}
		if err := CheckArrived(v.Arriving, "volume "+VolumeName(v)); err != nil {
			return r, err
		}
		v.Restoring = r.ID
		if err := Volumes.Put(tx, v); err != nil {
			return r, err
		}
	}
	if r.Instance == "" {
		return r, Restores.Add(tx, r)
	}
	i, err := Instances.Get(tx, r.Instance)
	if err != nil {
		return r, err
	}
	if i.Restoring != "" {
		return r, BeingRestored(tx, i.Restoring, "instance", i.Name)
	}
	if err := CheckArrived(i.Arriving, "instance "+i.Name); err != nil {
		return r, err
	}
	i.Restoring = r.ID
	return r, errors.Join(Instances.Put(tx, i), Restores.Add(tx, r))
}

// RestoreOf returns the unfinished restore of an instance's own data or of one of its volumes. Like
// peek, it adds no operation to a transaction.
func RestoreOf(r store.Reader, i cluster.Instance) (cluster.Restore, bool) {
	if Restores.Len(r) == 0 {
		return cluster.Restore{}, false
	}
	id := i.Restoring
	for v := range Volumes.By(r, ByInstance, i.ID) {
		id = cmp.Or(id, v.Restoring)
	}
	return peek(r, Restores, id), id != ""
}

// RestoreFeature returns the feature that a node needs to restore from a source.
func RestoreFeature(source cluster.RestoreSource) cluster.Feature {
	switch {
	case source.Backup != "":
		return cluster.FeatureBackups
	case source.Deletion != "":
		return cluster.FeatureUndelete
	}
	return cluster.FeatureSnapshots
}

// restoreNode is the node that has, or gets, the own data that an instance waits for.
func restoreNode(r store.Reader, i cluster.Instance) string {
	if i.Restoring == "" {
		return ""
	}
	return peek(r, Restores, i.Restoring).Node
}

// ErrRestoreFailed is wrapped by [BeingRestored] if a user must retry the restore.
var ErrRestoreFailed = errors.New("waits for a retry of its failed restore")

// BeingRestored returns the ErrConflict for a volume or instance that waits for a restore.
func BeingRestored(r store.Reader, restore, noun, name string) error {
	if peek(r, Restores, restore).State == cluster.CopyFailed {
		return fmt.Errorf("%w: %s %s %w; run `ciao rollback %[2]s %[3]s --retry`, or delete it", cluster.ErrConflict, noun, name, ErrRestoreFailed)
	}
	return Conflictf("%s %s is being restored; wait until that has finished", noun, name)
}

var unfinishedRestores = flag("unfinished", func(r cluster.Restore) bool { return r.Finished.IsZero() })

// UnfinishedRestores yields the restores that still block their targets, including failed ones.
func UnfinishedRestores(r store.Reader) iter.Seq[cluster.Restore] {
	return flagged(r, Restores.Table, unfinishedRestores)
}

// RestoreReason explains why a target of an unfinished restore is waiting.
func RestoreReason(r cluster.Restore, noun, name string) string {
	if r.State != cluster.CopyFailed {
		return "waits until its data is restored"
	}
	reason := "waits for a retry of its failed restore; see `ciao list restores`, and run `ciao rollback " + noun + " " + name + " --retry`"
	if r.Source.Backup != "" {
		reason += ", or `ciao undelete " + noun + " " + name + " --replace` if a lost node has returned with its data"
	}
	return reason
}
