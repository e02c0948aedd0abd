package usecase

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// RetryPulls starts the tenant's instances again that failed for want of a login at a registry.
// Those that cannot be started, such as a job's, stay failed.
func (c *Controller) RetryPulls(ctx context.Context, tenant, registry string) error {
	denied := func(i cluster.Instance) bool {
		return i.State == cluster.Failed && i.Desired == cluster.WantActive && i.Why() == cluster.CauseLogin && cluster.RegistryOf(i.Spec.Image) == registry
	}
	if err := c.store.Sync(ctx); err != nil {
		return state.Classify(err)
	}
	for _, instance := range slices.Collect(state.Instances.By(c.store.Latest(), state.ByTenant, tenant)) {
		if !denied(instance) {
			continue
		}
		_, err := c.changeInstance(ctx, tenant, instance.ID, nil, func(r store.Tx, i *cluster.Instance, now time.Time) error {
			if !denied(*i) { // a user has changed it meanwhile
				return nil
			}
			return startAlone(r, i, now)
		})
		if err != nil && !errors.Is(err, cluster.ErrConflict) && !errors.Is(err, cluster.ErrNotFound) {
			return err
		}
	}
	return nil
}
