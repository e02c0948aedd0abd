package host

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Labels of a guest's instance.
const (
	LabelAsker     = "edge.asker"
	LabelPlacement = "edge.placement"
	LabelName      = "edge.name"
)

// key identifies a placement. Different askers may choose the same id.
type key struct{ asker, id string }

func (k key) String() string { return k.asker + "/" + k.id }

var askerID = lazyregexp.New(`^[0-9a-z]{1,64}$`)

func (k key) validate() error {
	if !askerID.MatchString(k.asker) || !cluster.ValidID(k.id) {
		return fmt.Errorf("%w: %.120q is not a member's id and a placement's UUID", cluster.ErrInvalid, k)
	}
	return nil
}

// digest is unique for a container of the placement.
func (k key) digest(name string) string {
	return fmt.Sprintf("%.16x", sha256.Sum256([]byte(k.String()+"/"+name)))
}

func (k key) workload(name string) string { return "edge-" + k.digest(name) }

// descriptionPrefix marks our workloads, which have no labels. ASKER/PLACEMENT/NAME follows it.
const descriptionPrefix = "Hosted for the edge: "

// ownerOfWorkload returns false for a workload that the operator created.
func ownerOfWorkload(w api.Workload) (key, bool) {
	parts := strings.Split(strings.TrimPrefix(w.Description, descriptionPrefix), "/")
	if len(parts) != 3 {
		return key{}, false
	}
	k := key{parts[0], parts[1]}
	return k, w.Visibility == cluster.Private && w.Name == k.workload(parts[2])
}

// ownerOf returns false for an instance that the operator created, even with a guest's labels or
// from a guest's workload.
func ownerOf(i api.Instance) (key, bool) {
	k := key{i.Labels[LabelAsker], i.Labels[LabelPlacement]}
	return k, i.Workload == k.workload(i.Labels[LabelName])
}

// Manages reports whether an instance is a guest, as opposed to one that the operator created.
func Manages(i api.Instance) bool {
	_, ours := ownerOf(i)
	return ours
}

// ManagesWorkload is Manages for a workload.
func ManagesWorkload(w api.Workload) bool {
	_, ours := ownerOfWorkload(w)
	return ours
}

func (k key) owns(i api.Instance) bool {
	owner, ours := ownerOf(i)
	return ours && owner == k
}

// instances lists the instances of a placement.
func (h *Host) instances(ctx context.Context, k key) ([]api.Instance, error) {
	found, err := h.client.Instances(ctx, client.InstanceFilter{Labels: []string{LabelPlacement + "=" + k.id}})
	return slices.DeleteFunc(found, func(i api.Instance) bool { return !k.owns(i) }), unavailable(err)
}

// named returns the instance of a container.
func named(instances []api.Instance, name string) (api.Instance, bool) {
	at := slices.IndexFunc(instances, func(i api.Instance) bool { return i.Labels[LabelName] == name })
	if at < 0 {
		return api.Instance{}, false
	}
	return instances[at], true
}

// lookAgain is the longest pause of follow, which matters only if the tenant has no watch left.
const lookAgain = time.Second

// follow calls look with a placement's instances now and after each change, until look returns
// zero. Otherwise look returns the longest time to wait for a change.
func (h *Host) follow(ctx context.Context, k key, look func([]api.Instance) (time.Duration, error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed := make(chan struct{}, 1)
	go func() {
		for change, err := range h.client.Watch(ctx, api.ChangeInstance, api.ChangeCNCI) {
			if err == nil && (change.Instance == nil || k.owns(*change.Instance)) {
				select {
				case changed <- struct{}{}:
				default:
				}
			}
		}
	}()
	for {
		instances, err := h.instances(ctx, k)
		if err != nil {
			return err
		}
		pause, err := look(instances)
		if pause <= 0 || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-time.After(min(pause, lookAgain)):
		case <-ctx.Done():
			return unavailable(ctx.Err())
		}
	}
}

// deleteLimit bounds the wait for a deletion, which includes the container's stop grace.
const deleteLimit = time.Minute

// remove deletes the named containers of a placement, waits until they are gone, and deletes their
// workloads. After that, a late request to the controller cannot create them.
func (h *Host) remove(ctx context.Context, k key, names []string) error {
	ctx, cancel := context.WithTimeout(ctx, h.scaled(deleteLimit))
	defer cancel()
	err := h.follow(ctx, k, func(instances []api.Instance) (pause time.Duration, err error) {
		for _, i := range instances {
			if !slices.Contains(names, i.Labels[LabelName]) {
				continue
			}
			pause = lookAgain
			if i.Desired == cluster.WantDeleted {
				continue
			}
			if _, err := h.client.DeleteInstance(ctx, i.ID); err != nil && !errors.Is(err, cluster.ErrNotFound) {
				return 0, unavailable(err)
			}
			if err := h.step(); err != nil {
				return 0, err
			}
		}
		return pause, nil
	})
	if err != nil {
		return err
	}
	for _, name := range names {
		err := h.client.DeleteWorkload(ctx, k.workload(name))
		if errors.Is(err, cluster.ErrConflict) { // the operator uses it, or a late request just did
			instances, listErr := h.instances(ctx, k)
			if _, late := named(instances, name); late {
				return h.remove(ctx, k, names)
			}
			err = listErr
		}
		if err != nil && !errors.Is(err, cluster.ErrNotFound) {
			return unavailable(err)
		}
		if err := h.step(); err != nil {
			return err
		}
	}
	return nil
}
