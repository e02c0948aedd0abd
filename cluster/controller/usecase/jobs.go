package usecase

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/job"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// StartJob starts a run of a job.
func (c *Controller) StartJob(ctx context.Context, scope, ref string, match ...Tag) (cluster.Job, error) {
	return c.changeJob(ctx, scope, ref, match, func(tx store.Tx, j cluster.Job) (cluster.Job, error) { return job.Start(tx, c.site, j) })
}

// StopJob stops the run that is under way.
func (c *Controller) StopJob(ctx context.Context, scope, ref string, match ...Tag) (cluster.Job, error) {
	return c.changeJob(ctx, scope, ref, match, job.Stop)
}

// RenewJob renews the lease of a temporary job.
func (c *Controller) RenewJob(ctx context.Context, scope, ref string, match ...Tag) (cluster.Job, error) {
	return c.changeJob(ctx, scope, ref, match, job.Renew)
}

// DeleteJob deletes a job with its runs.
func (c *Controller) DeleteJob(ctx context.Context, scope, ref string, match ...Tag) error {
	_, err := ChangeRow(ctx, c, state.Jobs, scope, ref, match, func(tx store.Tx, j *cluster.Job) error { return job.Delete(tx, *j) })
	return err
}

func (c *Controller) changeJob(ctx context.Context, scope, ref string, match []Tag, change func(store.Tx, cluster.Job) (cluster.Job, error)) (cluster.Job, error) {
	return ChangeRow(ctx, c, state.Jobs, scope, ref, match, func(tx store.Tx, j *cluster.Job) (err error) {
		*j, err = change(tx, *j)
		return err
	})
}
