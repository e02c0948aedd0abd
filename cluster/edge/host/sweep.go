package host

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	sweepEvery = 15 * time.Second
	// abandonAfter is how long an asker has to repeat an interrupted Place.
	abandonAfter = time.Minute
)

// Run sweeps until ctx ends: it finishes what interrupted calls have left.
func (h *Host) Run(ctx context.Context) error {
	for failing := false; ; {
		err := h.sweep(ctx, time.Now())
		if err != nil && !failing && ctx.Err() == nil {
			h.config.Logger.Warn("cannot collect unfinished placements; retrying", "err", err)
		}
		failing = err != nil
		if wait.Sleep(ctx, sweepEvery) != nil {
			return nil
		}
	}
}

// sweep deletes only instances that the ledger calls unwanted, and workloads without instances.
func (h *Host) sweep(ctx context.Context, now time.Time) error {
	instances, err := h.client.Instances(ctx, client.InstanceFilter{})
	if err != nil {
		return err
	}
	workloads, err := h.client.Workloads(ctx)
	if err != nil {
		return err
	}
	existing := map[key][]api.Instance{}
	open, _ := h.ledger.open()
	for _, k := range open {
		existing[k] = nil
	}
	for _, i := range instances {
		if k, ours := ownerOf(i); ours && k.validate() == nil {
			existing[k] = append(existing[k], i)
		}
	}
	for k, own := range existing {
		// The list may be out of date, so it only selects what to look at.
		if r := h.ledger.get(k); r.Phase != placed || len(r.unwanted()) > 0 || len(own) != len(r.Containers) {
			err = errors.Join(err, h.unlessBusy(k, func() error { return h.tidy(ctx, k, now) }))
		}
	}
	for _, w := range workloads {
		k, ours := ownerOfWorkload(w)
		if ours && !slices.ContainsFunc(instances, func(i api.Instance) bool { return i.WorkloadID == w.ID }) {
			err = errors.Join(err, h.unlessBusy(k, func() error { return h.deleteUnused(ctx, k, w) }))
		}
	}
	if err != nil {
		return err
	}
	return h.ledger.expire(now.Add(-h.scaled(remember)))
}

func (h *Host) unlessBusy(k key, do func() error) error {
	unlock, _ := h.locks.Try(k.String())
	if unlock == nil {
		return nil
	}
	defer unlock()
	return do()
}

// tidy brings a placement's record and instances into agreement. The caller has its lock.
func (h *Host) tidy(ctx context.Context, k key, now time.Time) error {
	instances, err := h.instances(ctx, k)
	if err != nil {
		return err
	}
	before := h.ledger.get(k)
	r := h.ledger.get(k).with(instances)
	switch {
	case r.Phase == placing && now.Sub(r.changed) > h.scaled(abandonAfter):
		r = r.end(edgeapi.Refusal{Reason: "the placement was interrupted, and not repeated in time"})
	case r.Phase == placed && len(instances) == 0 && len(r.unwanted()) == 0:
		r = record{}.end(vanished) // it names no container, so nothing is deleted if they return
	}
	if r.Phase != before.Phase || !slices.Equal(r.Containers, before.Containers) {
		if err := h.put(k, r); err != nil {
			return err
		}
	}
	return h.collect(ctx, k)
}

// deleteUnused deletes a workload that a late request has created. The caller has the lock.
func (h *Host) deleteUnused(ctx context.Context, k key, w api.Workload) error {
	if slices.ContainsFunc(h.ledger.get(k).Containers, func(g guest) bool { return k.workload(g.Name) == w.Name }) {
		return nil
	}
	err := h.client.DeleteWorkload(ctx, w.ID)
	if errors.Is(err, cluster.ErrNotFound) || errors.Is(err, cluster.ErrConflict) {
		return nil
	}
	return err
}
