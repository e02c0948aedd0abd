package state

import (
	"errors"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// An activity is a column of the table of conflicts.
type activity int

const (
	restoring         activity = iota // a restore is replacing its data
	restoreFailed                     // its data is unusable until a restore is retried
	arriving                          // the target of a committed move has yet to install its data
	resuming                          // it has moved live, and is still paused
	startingAfterMove                 // it has just moved, and is still starting on the target
	resizing                          // its node has yet to apply a new size
	copied                            // a new volume still needs its data
	captured                          // a snapshot or backup is reading its data
	activityCount
)

// startPatience bounds startingAfterMove, because an instance may never start.
const startPatience = time.Minute

// ErrRestoreFailed is wrapped by [Activities.Refuse] if a user must retry a restore.
var ErrRestoreFailed = errors.New("waits for a retry of its failed restore")

// Activities derives what is happening to a resource from the rows. It looks only for activities
// that matter to an operation, and locks nothing: a transaction must protect the resource's row.
type Activities struct {
	r                                                store.Reader // nil for a copy
	title, id, tenant, restore                       string
	arriving, resuming, starting, resizing, copyable bool
}

// InstanceActivities returns the activities of an instance, without those of its volumes.
func InstanceActivities(r store.Reader, i cluster.Instance) Activities {
	return Activities{
		r: r, title: "instance " + i.Name, id: i.ID, restore: i.Restoring, arriving: i.Arriving != "", resizing: i.Resize.Pending(),
		resuming: i.Resuming, starting: i.Resuming || i.State == cluster.Scheduled || i.State == cluster.Starting,
	}
}

// VolumeActivities returns the activities of a volume.
func VolumeActivities(r store.Reader, v cluster.Volume) Activities {
	return Activities{
		r: r, title: "volume " + VolumeName(v), id: v.ID, restore: v.Restoring, arriving: v.Arriving != "", resizing: v.Growing,
		tenant: v.Tenant, copyable: v.Made, // the copies of a volume without data do not refer to it
	}
}

// CopyActivities returns the activities of a copy. For a snapshot, pass Snapshot.Arriving.
func CopyActivities(title, arriving string) Activities {
	return Activities{title: title, arriving: arriving != ""}
}

// A Conflict is an activity that is in the way of an operation.
type Conflict struct {
	Name    string // such as "the restore of volume data"
	Long    bool   // it copies data, which can take hours
	refusal error
}

// find returns nil unless an activity is under way. It adds no operation to a transaction.
func (a Activities) find(kind activity) *Conflict {
	failed := a.restore != "" && peek(a.r, Restores, a.restore).State == cluster.CopyFailed
	switch {
	case kind == restoring && a.restore != "" && !failed:
		return &Conflict{"the restore of " + a.title, true, a.busy("being restored")}
	case kind == restoreFailed && failed:
		return &Conflict{"the restore of " + a.title, true,
			fmt.Errorf("%w: %s %w; run `ciao rollback %[2]s --retry`, or delete it", cluster.ErrConflict, a.title, ErrRestoreFailed)}
	case kind == arriving && a.arriving:
		return &Conflict{"the arrival of " + a.title, false, Conflictf("%s is moving to another node or storage; try again when it has arrived", a.title)}
	case kind == resuming && a.resuming, kind == startingAfterMove && a.starting && a.justMoved():
		return &Conflict{"the start of " + a.title, false, Conflictf("%s has just moved to another node; try again when it has resumed", a.title)}
	case kind == resizing && a.resizing:
		return &Conflict{"the resize of " + a.title, false, a.busy("being resized")}
	case kind == copied && a.copyable:
		return a.pendingCopy()
	case kind == captured && a.id != "":
		return a.runningCapture()
	}
	return nil
}

func (a Activities) busy(how string) error {
	return Conflictf("%s is %s; wait until that has finished", a.title, how)
}

func (a Activities) justMoved() bool {
	for m := range Moves.By(a.r, ByOriginal, a.id) {
		if m.Phase == cluster.MoveCommitted || m.Phase == cluster.MoveDone && time.Since(m.Finished) < startPatience {
			return true
		}
	}
	return false
}

// pendingCopy finds a copy of a volume. Its refusal is not [Final], because a deletion can lift it.
func (a Activities) pendingCopy() *Conflict {
	const awaited = "instance %s needs a copy of %s; wait until that instance has started, or delete it"
	conflict := func(format string, names ...any) *Conflict {
		return &Conflict{"a copy of " + a.title, true, fmt.Errorf("%w: %s", cluster.ErrConflict, fmt.Sprintf(format, names...))}
	}
	for v := range Volumes.By(a.r, ByTenant, a.tenant) {
		switch {
		case v.Source != a.id || !uncopied(v):
		case v.Instance != "":
			return conflict(awaited, peek(a.r, Instances, v.Instance).Name, a.title)
		case v.State == cluster.VolumeCreating:
			return conflict("%s is being copied to another volume; wait until that has finished", a.title)
		}
	}
	for batch := range Batches.By(a.r, ByTenant, a.tenant) {
		for _, v := range batch.Volumes {
			if v.Source == a.id {
				return conflict(awaited, batch.InstanceName(batch.Unfolded), a.title)
			}
		}
	}
	return nil
}

func (a Activities) runningCapture() *Conflict {
	for s := range Snapshots.By(a.r, ByOriginal, a.id) {
		if s.State == cluster.CopyRunning {
			return &Conflict{"snapshot " + s.Name, true, a.busy("being copied to a snapshot")}
		}
	}
	for b := range Backups.By(a.r, ByOriginal, a.id) {
		if b.State == cluster.CopyRunning {
			return &Conflict{"backup " + b.Name, true, a.busy("being backed up")}
		}
	}
	return nil
}
