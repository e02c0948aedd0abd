package state

import (
	"cmp"
	"iter"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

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

var unfinishedRestores = flag("unfinished", func(r cluster.Restore) bool { return r.Finished.IsZero() })

// UnfinishedRestores yields the restores that still block their targets, including failed ones.
func UnfinishedRestores(r store.Reader) iter.Seq[cluster.Restore] {
	return flagged(r, Restores.Table, unfinishedRestores)
}

// RestoreReason explains why a target of an unfinished restore is waiting.
func RestoreReason(r cluster.Restore, noun, name string) string {
	// While it stops instances, its reason quotes theirs.
	if r.State == cluster.CopyRunning && r.Node == "" && len(r.Resume) == 0 && r.Reason != "" {
		return "its restore is " + r.Reason
	}
	if r.State != cluster.CopyFailed {
		return "waits until its data is restored"
	}
	reason := "waits for a retry of its failed restore; see `ciao list restores`, and run `ciao rollback " + noun + " " + name + " --retry`"
	if r.Source.Backup != "" {
		reason += ", or `ciao undelete " + noun + " " + name + " --replace` if a lost node has returned with its data"
	}
	return reason
}
