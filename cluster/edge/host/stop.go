package host

import (
	"context"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
)

// stopped answers a Place that arrives after its Stop.
var stopped = edgeapi.Refusal{Reason: "the placement was stopped"}

// Stop implements [edgeapi.Host]. If the placement is not complete, all of it is refused.
func (h *Host) Stop(ctx context.Context, asker string, s edgeapi.Stop) error {
	k := key{asker, s.Placement}
	if err := k.validate(); err != nil {
		return err
	}
	names, err := h.recordStop(ctx, k, s)
	if err != nil || len(names) == 0 {
		return err
	}
	// without the lock, so that the containers of a group stop at the same time
	if err := h.remove(ctx, k, names); err != nil {
		return err
	}
	unlock, err := h.lock(ctx, k.String())
	if err != nil {
		return err
	}
	defer unlock()
	return h.forget(k, names)
}

// recordStop writes a stop into the ledger, and returns the containers to delete.
func (h *Host) recordStop(ctx context.Context, k key, s edgeapi.Stop) (names []string, err error) {
	unlock, err := h.lock(ctx, k.String())
	if err != nil {
		return nil, err
	}
	defer unlock()
	if r := h.ledger.get(k); r.Phase == ended && r.Refusal != vanished {
		return r.unwanted(), nil
	}
	instances, err := h.instances(ctx, k)
	if err != nil {
		return nil, err
	}
	r := h.ledger.get(k).with(instances)
	if r.Phase != placed {
		r = r.end(stopped)
		return r.unwanted(), h.put(k, r)
	}
	at := slices.IndexFunc(r.Containers, func(g guest) bool { return g.Name == s.Name })
	if at < 0 {
		return nil, nil
	}
	if i, _ := named(instances, s.Name); hasData(i) && !s.DiscardData && !r.Containers[at].Stopped {
		return nil, fmt.Errorf("%w: container %s has data in a VOLUME of its image", cluster.ErrConflict, s.Name)
	}
	r.Containers[at].Stopped = true
	return []string{s.Name}, h.put(k, r)
}

// collect deletes the unwanted containers of a placement. The caller has the placement's lock.
func (h *Host) collect(ctx context.Context, k key) error {
	names := h.ledger.get(k).unwanted()
	if len(names) == 0 {
		return nil
	}
	if err := h.remove(ctx, k, names); err != nil {
		return err
	}
	return h.forget(k, names)
}

// forget takes deleted containers out of the ledger. The caller has the placement's lock.
func (h *Host) forget(k key, names []string) error {
	r := h.ledger.get(k)
	if len(r.Containers) == 0 {
		return nil
	}
	r.Containers = slices.DeleteFunc(r.Containers, func(g guest) bool { return slices.Contains(names, g.Name) })
	if len(r.Containers) == 0 && r.Phase != ended {
		r = r.end(stopped)
	}
	return h.put(k, r)
}
