package subject

import (
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// PartlyRestoredError means that a restore would mix points in time: other data of the instance was
// already recovered from a different copy.
type PartlyRestoredError struct {
	Other, From string // the titles of that data and of its copy
	Command     string // restores all of the data from one instant
}

func (e PartlyRestoredError) Error() string {
	return fmt.Sprintf("%s was restored from %s, which is from another instant; to get all of the data from one, run `%s`", e.Other, e.From, e.Command)
}

func (PartlyRestoredError) Unwrap() error { return cluster.ErrConflict }

// lacksData reports whether a volume is lost, or waits for a restore.
func lacksData(v cluster.Volume) bool { return v.State == cluster.VolumeLost || v.Restoring != "" }

// checkCompanions returns a [PartlyRestoredError] if another piece of the instance was restored
// from a copy other than c. The instance cannot have run since the loss, so its other local pieces
// are unchanged since their last restore.
func (t Target) checkCompanions(r store.Reader, c Copy, lost piece) error {
	for _, p := range t.piecesIn(c) {
		switch {
		case p == lost, p == ownData && IsHeld(*t.Instance):
			continue
		case p != ownData && (t.volume(p).State == cluster.VolumeLost || t.volume(p).Shared() || len(writersOf(t.volume(p))) > 1):
			continue
		}
		var last cluster.Restore
		for restore := range state.Restores.By(r, state.ByTenant, t.Instance.Tenant) {
			has := func(part cluster.Part) bool {
				return p == ownData && restore.Instance == t.Instance.ID || p != ownData && piece(part.Volume) == p
			}
			if slices.ContainsFunc(restore.Parts, has) && restore.Created.After(last.Created) {
				last = restore
			}
		}
		if last.ID != "" && last.State != cluster.CopyFailed && !last.Intact && last.Source != c.Source {
			return PartlyRestoredError{t.nameOf(p), last.From, "ciao rollback " + t.title() + " --to " + c.ref()}
		}
	}
	return nil
}

// mixedInstants warns if the user restores a lost volume from another copy than its companions.
func (t Target) mixedInstants(r store.Reader, c Copy) (warnings []string) {
	if t.Instance != nil || !lacksData(t.Volumes[0]) {
		return nil
	}
	for _, id := range writersOf(t.Volumes[0]) {
		if i, found := state.PeekInstance(r, id); found {
			if err := InstanceTarget(r, i).checkCompanions(r, c, piece(t.Volumes[0].ID)); err != nil {
				return []string{err.Error()}
			}
		}
	}
	return nil
}
