package usecase

import (
	"context"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// unfold takes one step with a batch, and reports whether there is more to do.
func (c *Controller) unfold(ctx context.Context, id string) (more bool, err error) {
	err = c.update(ctx, func(tx store.Tx) error {
		more, err = state.Unfold(tx, id, c.site.SharedPorts)
		return err
	})
	return more, err
}

// UnfoldInstance gives an instance that is still in a batch its own row, so that it can be changed.
func (c *Controller) UnfoldInstance(ctx context.Context, scope, ref string) error {
	for {
		var batch string
		err := c.view(ctx, func(r store.Reader) (err error) {
			_, batch, err = findInstance(r, scope, ref)
			return err
		})
		if err != nil || batch == "" {
			return err
		}
		if _, err := c.unfold(ctx, batch); err != nil {
			return err
		}
	}
}

// unfoldAll unfolds all batches of a scope.
func (c *Controller) unfoldAll(ctx context.Context, scope string) error {
	folded, err := read(ctx, c, func(r store.Reader) ([]cluster.Batch, error) {
		return slices.Collect(scoped(r, state.Batches, scope)), nil
	})
	for _, batch := range slices.Backward(folded) {
		for more := err == nil; more; {
			more, err = c.unfold(ctx, batch.ID)
		}
	}
	return err
}
