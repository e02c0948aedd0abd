package launcher

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
)

// A resize has three steps: the record reserves both sizes, the driver applies the new one, and the
// record drops the old one. So the node never reports less than the instance may use, whenever the
// launcher is killed. A VM keeps both sizes until it stops.

// resizeLimit is the timeout of a resize once it holds its instance, before time_scale is applied.
const resizeLimit = 5 * time.Minute

// resources returns the node resources that an instance occupies in a given state.
func (r *record) resources(state cluster.State) cluster.Resources {
	if r.Resized != (cluster.Resources{}) && (state == cluster.Stopped || state == cluster.Exited) {
		return r.Resized
	}
	return r.Spec.Requirements.Resources().Max(r.Resized)
}

// resize runs a task.Resize.
func (h host) resize(ctx context.Context, request task.Resize) (result task.Result, err error) {
	held, release, err := h.Hold(ctx, request.Instance, nil)
	if err != nil {
		return result, err
	}
	defer release()
	ctx, cancel := context.WithTimeout(ctx, h.launcher.config.scaled(resizeLimit))
	defer cancel()
	var from, to cluster.Requirements
	err = h.inOwner(ctx, request, func(o *owner) error {
		from = o.record.Spec.Requirements
		to = from.WithSize(request.To)
		return o.reserve(request.To.Resources)
	})
	if errors.Is(err, cluster.ErrNotFound) {
		return result, err
	}
	if err == nil && from.Size() != request.To {
		err = fmt.Errorf("%w: this node cannot resize instances of kind %s", cluster.ErrInvalid, held[0].Driver.Kind())
		if resizer, able := held[0].Driver.(driver.Resizer); able {
			err = resizer.Resize(ctx, request.Instance, to)
		}
	}
	if ctx.Err() != nil || err != nil && classify(change, err) == unavailable {
		return result, cmp.Or(context.Cause(ctx), err)
	}
	refusal := refusalText(err)
	err = h.inOwner(ctx, request, func(o *owner) error {
		if o.machine.running == create { // it waits for the hold, with the old record
			return fmt.Errorf("%w: the instance is being created", cluster.ErrUnavailable)
		}
		next := o.record
		if next.Resized = request.From.Resources; refusal == "" {
			next.Resized, next.Spec = request.To.Resources, new(*next.Spec)
			if next.Kind == cluster.KindVM {
				next.Spec.Requirements.DiskMiB = to.DiskMiB
			} else {
				next.Spec.Requirements = to
			}
		}
		from = next.Spec.Requirements
		return o.saveSize(next)
	})
	if err != nil {
		return result, err
	}
	return task.Result{Running: from.Resources(), Refusal: refusal}, nil
}

// refusalText is an error's message without its class, which the client adds.
func refusalText(err error) string {
	if err == nil {
		return ""
	}
	text := err.Error()
	for _, class := range cluster.Classes() {
		text = strings.TrimPrefix(text, class.Error()+": ")
	}
	return bounded(text)
}

// inOwner calls do in the goroutine that owns a held instance, if the instance has the request's
// generation.
func (h host) inOwner(ctx context.Context, request task.Resize, do func(*owner) error) error {
	notYet := fmt.Errorf("%w: the node has not received the instance's start yet", cluster.ErrNotFound)
	h.launcher.mu.Lock()
	o := h.launcher.owners[request.Instance]
	h.launcher.mu.Unlock()
	if o == nil {
		return notYet
	}
	done := make(chan error, 1)
	o.box.put(event{calls: []func(){func() {
		switch {
		case ctx.Err() != nil: // a newer resize may hold the instance by now
		case o.orphan || o.record.Spec == &noSpec || o.record.Generation < request.Generation:
			done <- notYet
		case o.record.Generation > request.Generation || o.record.Want == cluster.WantDeleted:
			done <- fmt.Errorf("%w: the instance was started or deleted meanwhile", cluster.ErrUnavailable)
		default:
			done <- do(o)
		}
	}}})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// reserve reserves the new size immediately, so that a concurrent start cannot take the same
// capacity.
func (o *owner) reserve(wanted cluster.Resources) error {
	l, next := o.launcher, o.record
	next.Resized = next.Resized.Max(wanted)
	l.mu.Lock()
	room := l.config.Overcommit.Of(l.config.Capacity).Sub(l.allocated).Add(o.reported.Resources)
	err := wanted.CheckGrowth(o.record.resources(o.machine.state()), room)
	if err == nil {
		more := o.reported
		more.Resources = more.Resources.Max(wanted)
		l.report(o, more)
	}
	l.mu.Unlock()
	if err != nil {
		return err
	}
	return o.saveSize(next)
}

// saveSize stores a record with another size, and reports the instance even if that fails.
func (o *owner) saveSize(next record) error {
	defer o.launcher.reportStatusChange(true)
	defer o.launcher.publish(o, true)
	if err := o.launcher.records.save(&next, true); err != nil {
		return fmt.Errorf("%w: the node cannot write the instance's record: %v", cluster.ErrUnavailable, err)
	}
	o.record, o.kept = next, next.lasting()
	o.needs(next)
	return nil
}

// grow runs a task.Grow.
func (h host) grow(ctx context.Context, request task.Grow) error {
	keeper, err := h.launcher.keeperOf(payload.Volume{Name: request.Volume, Storage: request.Storage})
	if err != nil {
		return err
	}
	held, release, err := h.Hold(ctx, "", []string{request.Volume})
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithTimeout(ctx, h.launcher.config.scaled(resizeLimit))
	defer cancel()
	for _, instance := range held {
		if grower, able := instance.Driver.(driver.VolumeGrower); able {
			if grown, err := grower.GrowVolume(ctx, instance.ID, request.Volume, request.SizeMiB); grown || err != nil {
				return err
			}
		}
	}
	grower, able := keeper.(storage.Grower)
	if !able {
		return fmt.Errorf("%w: this node cannot grow volumes in storage %s", cluster.ErrInvalid, request.Storage)
	}
	return grower.Grow(ctx, request.Volume, request.SizeMiB)
}
