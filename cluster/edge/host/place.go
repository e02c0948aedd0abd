package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
)

// admission is the lock under which room, names and ports are checked and taken.
const admission = "admission"

// scheduleLimit bounds the wait for the scheduler.
const scheduleLimit = 10 * time.Second

// Place implements [edgeapi.Host]. It returns when the scheduler has placed all containers.
func (h *Host) Place(ctx context.Context, asker string, p edgeapi.Placement) error {
	k := key{asker, p.ID}
	if err := k.validate(); err != nil {
		return &edgeapi.Refusal{Reason: err.Error(), Invalid: true}
	}
	unlock, err := h.lock(ctx, k.String())
	if err != nil {
		return err
	}
	defer unlock()
	switch r := h.ledger.get(k); r.Phase {
	case placed:
		return nil
	case ended:
		return cmp.Or(h.collect(ctx, k), error(&r.Refusal))
	}
	err = h.create(ctx, k, p)
	if err == nil && h.ledger.get(k).Phase == placing {
		err = h.awaitScheduler(ctx, k)
	}
	r := h.ledger.get(k)
	refusal, refused := errors.AsType[*edgeapi.Refusal](err)
	switch {
	case refused:
		r = r.end(*refusal)
		if err := h.put(k, r); err != nil {
			return err
		}
		return cmp.Or(h.collect(ctx, k), error(&r.Refusal))
	case err != nil:
		return err
	}
	r.Phase = placed
	return h.put(k, r)
}

func (h *Host) put(k key, r record) error {
	if err := h.ledger.put(k, r); err != nil {
		return err
	}
	return h.step()
}

// create records a placement, and creates what it still lacks.
func (h *Host) create(ctx context.Context, k key, p edgeapi.Placement) error {
	unlock, err := h.lock(ctx, admission)
	if err != nil {
		return err
	}
	defer unlock()
	all, err := h.client.Instances(ctx, client.InstanceFilter{})
	if err != nil {
		return unavailable(err)
	}
	own := slices.DeleteFunc(slices.Clone(all), func(i api.Instance) bool { return !k.owns(i) })
	r := h.ledger.get(k)
	if r.Phase == "" && len(own) > 0 {
		return h.put(k, r.with(own))
	}
	if r.Phase == "" {
		r.Phase = placing
		if r.Containers, err = h.admit(ctx, k, p, all); err != nil {
			return err
		}
		if err := h.put(k, r); err != nil {
			return err
		}
	}
	if !slices.EqualFunc(r.Containers, p.Containers, func(g guest, c edgeapi.Container) bool { return g.Name == c.Name }) {
		return refuse("the placement was repeated with other containers")
	}
	for i, g := range r.Containers {
		if _, exists := named(own, g.Name); exists {
			continue
		}
		if err := h.createContainer(ctx, k, g, p.Containers[i]); err != nil {
			return err
		}
	}
	return nil
}

// createContainer uses names that were fixed beforehand. So if a request of a killed daemon commits
// late, either it or this one fails, and the container exists once.
func (h *Host) createContainer(ctx context.Context, k key, g guest, c edgeapi.Container) error {
	spec := c.Spec()
	spec.Description = descriptionPrefix + k.String() + "/" + g.Name
	spec.Hostname = g.DNSName
	if cluster.ValidImageName(spec.Image) {
		spec.Image += ":latest" // without a tag, it could name an image that was uploaded to the cluster
	}
	_, err := h.client.CreateWorkload(ctx, api.NewWorkload(k.workload(g.Name), cluster.Private, spec))
	if err != nil && !errors.Is(err, cluster.ErrExists) {
		return refusalOf(err)
	}
	if err := h.step(); err != nil {
		return err
	}
	_, err = h.client.CreateInstances(ctx, api.CreateInstances{
		Workload: k.workload(g.Name),
		Name:     g.Instance,
		Network:  g.Network,
		DNSName:  g.DNSName,
		Labels:   map[string]string{LabelAsker: k.asker, LabelPlacement: k.id, LabelName: g.Name},
	})
	if err != nil {
		own, listErr := h.instances(ctx, k)
		if _, exists := named(own, g.Name); !exists {
			return cmp.Or(listErr, refusalOf(err))
		}
	}
	return h.step()
}

// refusalOf turns the final answers of the controller into refusals. Others leave the outcome open.
func refusalOf(err error) error {
	for _, final := range []error{cluster.ErrOverQuota, cluster.ErrExists, cluster.ErrConflict, cluster.ErrInvalid, cluster.ErrTooLarge, cluster.ErrNoCapacity} {
		if errors.Is(err, final) {
			return refuse("%s", err)
		}
	}
	return unavailable(err)
}

func refuse(format string, args ...any) error {
	return &edgeapi.Refusal{Reason: fmt.Sprintf(format, args...)}
}

// awaitScheduler refuses a placement that the node does not take, which would stay pending.
func (h *Host) awaitScheduler(ctx context.Context, k key) error {
	r, deadline := h.ledger.get(k), time.Now().Add(h.scaled(scheduleLimit))
	return h.follow(ctx, k, func(instances []api.Instance) (time.Duration, error) {
		if len(instances) < len(r.Containers) {
			return 0, refuse("the host's operator deleted the container")
		}
		waits, obstacle, err := h.unscheduled(ctx, instances)
		if waits && obstacle == "" && !time.Now().Before(deadline) {
			obstacle = "its scheduler does not answer"
		}
		switch {
		case obstacle != "":
			h.noteShortage(instances)
			return 0, refuse("the member cannot start it: %s", obstacle)
		case waits:
			return lookAgain, err
		}
		return 0, err
	})
}

// unscheduled reports whether instances or their CNCI lack a node, and why, if the scheduler has
// refused one. An instance that its node has tried and failed to start counts as scheduled.
func (h *Host) unscheduled(ctx context.Context, instances []api.Instance) (waits bool, obstacle string, err error) {
	for _, i := range instances {
		if i.Node == "" && len(i.Refusals) == 0 {
			waits, obstacle = true, cmp.Or(obstacle, i.Reason)
		}
	}
	if waits {
		return true, obstacle, nil
	}
	cncis, err := h.client.CNCIs(ctx)
	if err != nil {
		return false, "", unavailable(err)
	}
	at := slices.IndexFunc(cncis, func(c api.CNCI) bool { return c.Subnet == instances[0].Subnet })
	switch {
	case at < 0:
		return true, "", nil
	case cncis[at].Node == "" && cncis[at].Reason != "":
		return true, "its CNCI: " + cncis[at].Reason, nil
	}
	return cncis[at].Node == "", "", nil
}
