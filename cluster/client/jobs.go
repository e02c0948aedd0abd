package client

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

func jobPath(ref string) string { return "jobs/" + url.PathEscape(ref) }

// Jobs lists the tenant's jobs.
func (c *Client) Jobs(ctx context.Context) ([]api.Job, error) {
	return all[api.Job](ctx, c, "jobs", nil)
}

// Job shows one, by id or name.
func (c *Client) Job(ctx context.Context, ref string) (api.Job, error) {
	return get[api.Job](ctx, c, jobPath(ref), nil)
}

// PutJob creates a job or makes it match, and says what that changed.
func (c *Client) PutJob(ctx context.Context, name string, request api.PutJob) (api.Applied, error) {
	return exchange[api.Applied](ctx, c, http.MethodPut, jobPath(name), nil, request)
}

// DeleteJob begins to delete a job with its runs and their logs.
func (c *Client) DeleteJob(ctx context.Context, ref string) error {
	return c.call(ctx, http.MethodDelete, jobPath(ref), nil, nil, nil)
}

// CreateJob creates a job. ErrExists: the name is taken.
func (c *Client) CreateJob(ctx context.Context, name string, request api.PutJob) (api.Job, error) {
	if _, err := c.IfUnchanged("").PutJob(ctx, name, request); err != nil {
		return api.Job{}, err
	}
	return c.Job(ctx, name)
}

// StartJob starts a run, which is the last one of the job that it returns. ErrConflict: a run is
// under way.
func (c *Client) StartJob(ctx context.Context, ref string) (api.Job, error) {
	return exchange[api.Job](ctx, c, http.MethodPost, jobPath(ref)+"/start", nil, nil)
}

// StopJob begins to stop the run that is under way, if there is one.
func (c *Client) StopJob(ctx context.Context, ref string) (api.Job, error) {
	return exchange[api.Job](ctx, c, http.MethodPost, jobPath(ref)+"/stop", nil, nil)
}

// WaitRun waits until the last run that a job shows has finished, and returns the job and that run.
// It also waits for a controller that is away. ErrTimeout: the deadline of ctx passed first.
func (c *Client) WaitRun(ctx context.Context, job api.Job) (api.Job, cluster.Run, error) {
	if len(job.Runs) == 0 {
		return job, cluster.Run{}, nil
	}
	run := job.Runs[len(job.Runs)-1]
	err := c.followJob(ctx, job.ID, func(now api.Job) bool {
		at := slices.IndexFunc(now.Runs, func(r cluster.Run) bool { return r.ID == run.ID })
		if at >= 0 {
			job, run = now, now.Runs[at]
		}
		return at < 0 || run.State != cluster.RunRunning
	})
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		err = failed(cluster.ErrTimeout, "run %d of job %s has not finished yet; `ciao show job %[2]s` shows how it goes on", run.Number, job.Name)
	case errors.Is(err, cluster.ErrNotFound), err == nil && run.State == cluster.RunRunning:
		err = failed(cluster.ErrNotFound, "run %d of job %s was deleted meanwhile", run.Number, job.Name)
	}
	return job, run, err
}

// followJob passes each version of a job to done, until that returns true. ErrNotFound: the job is
// gone.
func (c *Client) followJob(ctx context.Context, id string, done func(api.Job) bool) error {
	return c.follow(ctx, api.ChangeJob, func(ctx context.Context) (bool, error) {
		job, err := c.Job(ctx, id)
		return err == nil && done(job), err
	})
}
