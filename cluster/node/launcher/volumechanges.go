package launcher

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// The owner of a running instance changes its volumes one at a time, between other operations. A
// result is on disk before it is reported, and the controller repeats unanswered orders, so a crash
// at any point loses nothing.

// orderChange passes a change to the instance's owner. If the instance is not here, the controller
// learns that from other reports.
func (l *Launcher) orderChange(order payload.VolumeOrder) {
	if !cluster.ValidID(order.Volume.ID) {
		l.logger.Warn("volume change dropped: the volume's id is not a UUID", "volume", bounded(order.Volume.ID))
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if o := l.owners[order.Change.Instance]; o != nil {
		o.box.put(event{volumes: map[string]payload.VolumeOrder{order.Volume.ID: order}})
	}
}

// changeResult is how a change ended. It is kept as long as the instance's generation, so that a
// late copy of the order does not repeat a change that was given up.
type changeResult struct {
	Revision uint64 `json:"revision"` // of the volume
	Detach   bool   `json:"detach,omitempty"`
	Refusal  string `json:"refusal,omitempty"` // why nothing was changed; empty after a success
}

// takeChanges accepts new changes and drops late ones. A newer change of the volume in progress
// cancels the older one.
func (o *owner) takeChanges(ctx context.Context, orders map[string]payload.VolumeOrder) {
	for id, order := range orders {
		if order.Change.Generation == o.machine.generation && o.machine.want == cluster.WantActive {
			o.takeChange(id, order)
		}
	}
	if len(o.wanted) > 0 {
		o.interruptMove()
	}
	o.act(ctx, o.machine.changesWanted(len(o.wanted) > 0))
}

func (o *owner) takeChange(id string, order payload.VolumeOrder) {
	revision := order.Change.Revision
	last, known := o.record.Changed[id]
	now := o.machine.running == change && o.following.Volume.ID == id
	switch {
	case known && revision < last.Revision, now && revision <= o.following.Change.Revision:
	case known && revision == last.Revision:
		o.answer(id, last)
	default:
		o.wanted = newest(o.wanted, order)
		if now && !o.machine.cancelled {
			o.machine.cancelled = true
			o.cancel()
		}
	}
}

// pick takes the next change. Detaching comes first, because it makes room.
func (o *owner) pick() payload.VolumeOrder {
	ids := slices.Sorted(maps.Keys(o.wanted))
	id := ids[max(0, slices.IndexFunc(ids, func(id string) bool { return o.wanted[id].Change.Detach }))]
	o.following = o.wanted[id]
	delete(o.wanted, id)
	o.machine.changes = len(o.wanted) > 0
	return o.following
}

// change attaches a volume to the running instance, or detaches one.
func (j *job) change(ctx context.Context) error {
	attacher, able := j.driver.(driver.Attacher)
	switch v := j.order.Volume; {
	case !able || !attacher.Stores(v.Content):
		return fmt.Errorf("%w: on this node, volumes of running instances of kind %s cannot be changed; stop the instance first", cluster.ErrConflict, j.record.Kind)
	case j.order.Change.Detach:
		return attacher.Detach(ctx, j.record.ID, v.ID)
	default:
		ready, err := j.launcher.makeVolume(ctx, v, func(string) {})
		if err == nil {
			err = j.fence(ctx, v, func() (bool, error) { return attacher.Attached(ctx, j.record.ID, v.ID) })
		}
		if err == nil {
			err = j.markUsed(append(slices.Clone(j.record.Volumes), v))
		}
		if err != nil {
			return err
		}
		if confirmer, able := attacher.(driver.Confirmer); able {
			return confirmer.AttachConfirmed(ctx, j.record.ID, ready, j.confirmation(v))
		}
		return attacher.Attach(ctx, j.record.ID, ready)
	}
}

// changed records and reports how a change ended. An uncertain result is not reported, so that the
// controller asks again.
func (o *owner) changed(result outcome) {
	order := o.following
	o.following = payload.VolumeOrder{}
	done := result.failed == succeeded
	if result.generation != o.machine.generation || result.failed == unavailable || o.machine.cancelled && !done {
		return
	}
	v := changeResult{Revision: order.Change.Revision, Detach: order.Change.Detach}
	if !done {
		v.Refusal = cmp.Or(result.reason, "the node refused the change")
	}
	if err := o.noteChange(order.Volume, v); err != nil {
		o.launcher.logger.Error("cannot write the instance's record; retrying at the next change", "instance", o.id, "error", err)
		return
	}
	o.answer(order.Volume.ID, v)
}

func (o *owner) answer(volume string, v changeResult) {
	report := payload.VolumeReport{Volume: volume, Revision: v.Revision, State: cluster.VolumeAttached}
	switch {
	case v.Refusal != "":
		report.State, report.Reason = cluster.VolumeFailed, v.Refusal
	case v.Detach:
		report.State = cluster.VolumeAvailable
	}
	o.launcher.group.Go(func() { o.launcher.reportVolume(report) })
}

// noteChange records a change, so that the record lists the volumes that the carrier has.
func (o *owner) noteChange(volume payload.Volume, v changeResult) error {
	next := o.record
	next.Changed = maps.Clone(next.Changed)
	if next.Changed == nil {
		next.Changed = map[string]changeResult{}
	}
	next.Changed[volume.ID] = v
	if v.Refusal == "" {
		next.Volumes = slices.DeleteFunc(slices.Clone(next.Volumes), func(has payload.Volume) bool { return has.ID == volume.ID })
		if !v.Detach {
			volume.Made = true // the instance may have written to it
			next.Volumes = append(next.Volumes, volume)
		}
	}
	if err := o.launcher.records.save(&next, true); err != nil {
		return err
	}
	o.record, o.kept = next, next.lasting()
	o.needs(next)
	return nil
}
