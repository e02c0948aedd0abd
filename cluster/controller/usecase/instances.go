package usecase

import (
	"context"
	"errors"
	"iter"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/search"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Instances returns a page of a scope's instances in order of ids, including those that are still
// in batches.
func (c *Controller) Instances(ctx context.Context, scope string, filter InstanceFilter) (page []cluster.Instance, next string, err error) {
	page, total, err := c.SearchInstances(ctx, scope, search.Query{Filter: filter.Filter, After: filter.After, Limit: filter.Limit})
	if total > len(page) {
		next = page[len(page)-1].ID
	}
	return page, next, err
}

// SearchInstances returns a page of a scope's instances in any order, and the number of matches.
func (c *Controller) SearchInstances(ctx context.Context, scope string, q search.Query) (page []cluster.Instance, total int, err error) {
	err = c.view(ctx, func(r store.Reader) error {
		page, total, err = search.Find(r, scope, q)
		return err
	})
	return page, total, err
}

// CountInstances counts a scope's instances by state and by tenant.
func (c *Controller) CountInstances(ctx context.Context, scope string) (search.Counts, error) {
	return read(ctx, c, func(r store.Reader) (search.Counts, error) { return search.Count(r, scope), nil })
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

// Instance looks an instance up by id or name. For an operator, a name that several tenants use is
// ErrConflict.
func (c *Controller) Instance(ctx context.Context, scope, ref string) (cluster.Instance, error) {
	return read(ctx, c, func(r store.Reader) (cluster.Instance, error) {
		instance, _, err := findInstance(r, scope, ref)
		return instance, err
	})
}

// findInstance looks up an instance by ID or name. It also searches batches, which hold accepted
// instances that have no row yet; for such an instance it returns the batch's ID, too.
func findInstance(r store.Reader, scope, ref string) (instance cluster.Instance, inBatch string, err error) {
	instance, err = state.Instances.Find(r, scope, ref)
	if err != nil && !errors.Is(err, cluster.ErrNotFound) {
		return instance, "", err
	}
	unique := scope != Operator || cluster.ValidID(ref)
	for batch := range scoped(r, state.Batches, scope) {
		if err == nil && unique {
			break
		}
		local := ref
		if scope == Operator {
			local = strings.TrimPrefix(ref, batch.Template.Tenant+"/")
		}
		index, found := indexInBatch(batch, local)
		if !found {
			continue
		}
		if err == nil {
			return cluster.Instance{}, "", state.Ambiguous("instance", ref)
		}
		instance, _ = batch.Instance(index)
		inBatch, err = batch.ID, nil
	}
	return instance, inBatch, err
}

// indexInBatch returns the index of the instance with this ID or name, unless it already has a row.
func indexInBatch(batch cluster.Batch, ref string) (int, bool) {
	identify := batch.InstanceID
	if !cluster.ValidID(ref) {
		if !strings.HasPrefix(ref, batch.Template.Name) {
			return 0, false
		}
		identify = batch.InstanceName
	}
	for i := batch.Unfolded; i < batch.Count; i++ {
		if identify(i) == ref {
			return i, true
		}
	}
	return 0, false
}

// unsettled counts the instances that are in a transitional state.
func unsettled(r store.Reader) int {
	n := 0
	for _, s := range cluster.States() {
		if !s.Settled() {
			n += int(state.Instances.Tally(r, state.ByState, string(s)).Rows)
		}
	}
	for batch := range state.Batches.All(r) {
		n += batch.Count - batch.Unfolded
	}
	return n
}
