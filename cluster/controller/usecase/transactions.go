package usecase

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Site returns the settings that the use cases of other packages need to admit instances.
func (c *Controller) Site() state.Site { return c.site }

// Overcommit returns the cluster's.
func (c *Controller) Overcommit() cluster.Overcommit { return c.overcommit }

// Transact runs a use case of another package in a transaction. Like the controller's own, it waits
// for deletions in the scope that are in its way, and records a refusal by the quota.
func (c *Controller) Transact(ctx context.Context, scope string, change func(store.Tx) error) error {
	err := c.afterDeletions(ctx, scope, change)
	if scope != Operator {
		c.noteRefusal(ctx, scope, err)
	}
	return err
}

// View returns the newest rows that this controller has seen. They may be slightly stale.
func (c *Controller) View() store.Reader { return c.store.Latest() }

// Read runs a query of another package on rows that are known to be current.
func (c *Controller) Read(ctx context.Context, query func(store.Reader)) error {
	return c.view(ctx, func(r store.Reader) error { query(r); return nil })
}
