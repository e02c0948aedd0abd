package controller

import (
	"context"
	"errors"
	"iter"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Instances lists the instances of tenants, also those that are still in batches.
func (c *Controller) Instances(ctx context.Context, scope string, filter InstanceFilter) ([]cluster.Instance, string, error) {
	return listed(ctx, c, filter.Page, func(i cluster.Instance) string { return i.ID }, func(r store.Reader) (list []cluster.Instance) {
		for instance := range visible(r, scope) {
			if filter.wants(instance) {
				list = append(list, instance)
			}
		}
		return list
	})
}

// visible yields the instances of a scope, without CNCIs.
func visible(r store.Reader, scope string) iter.Seq[cluster.Instance] {
	return func(yield func(cluster.Instance) bool) {
		for instance := range state.Instances.List(r, scope) {
			if !yield(instance) {
				return
			}
		}
		for batch := range scoped(r, state.Batches, scope) {
			for instance := range batch.Instances(batch.Unfolded) {
				if !yield(instance) {
					return
				}
			}
		}
	}
}

func (f InstanceFilter) wants(i cluster.Instance) bool {
	for _, wanted := range []struct{ want, have string }{
		{string(f.State), string(i.State)}, {f.Node, i.Node}, {f.Workload, i.Workload}, {f.Subnet, i.Subnet}, {f.Name, i.Name},
	} {
		if wanted.want != "" && wanted.want != wanted.have {
			return false
		}
	}
	return cluster.Labelled(i.Labels, f.Labels)
}

// Instance looks an instance up by id or name. For an operator, a name that several tenants use is
// ErrConflict.
func (c *Controller) Instance(ctx context.Context, scope, ref string) (cluster.Instance, error) {
	return read(ctx, c, func(r store.Reader) (cluster.Instance, error) {
		instance, _, err := findInstance(r, scope, ref)
		return instance, err
	})
}

// findInstance also returns the batch that the instance is still in, if it is.
func findInstance(r store.Reader, scope, ref string) (cluster.Instance, string, error) {
	if instance, err := state.Instances.Find(r, scope, ref); !errors.Is(err, cluster.ErrNotFound) {
		return instance, "", err
	}
	for batch := range scoped(r, state.Batches, scope) {
		for i := batch.Unfolded; i < batch.Count; i++ {
			if batch.InstanceName(i) == ref || batch.InstanceID(i) == ref {
				instance, _ := batch.Instance(i)
				return instance, batch.ID, nil
			}
		}
	}
	return cluster.Instance{}, "", state.NoSuch("instance", ref)
}

// unsettled counts the instances that are still on their way to a state.
func unsettled(r store.Reader) int {
	n := 0
	for _, s := range cluster.States() {
		if s.Settled() {
			continue
		}
		for range state.Instances.By(r, state.ByState, string(s)) {
			n++
		}
	}
	for batch := range state.Batches.All(r) {
		n += batch.Count - batch.Unfolded
	}
	return n
}
