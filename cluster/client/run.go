package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	renewEvery = cluster.JobLease / 6
	// cleanupTimeout bounds the wait for a temporary job's deletion, which goes on without us.
	cleanupTimeout = 30 * time.Second
)

var errNoLog = errors.New("its instance was deleted before its log was read")

// Run is a command to run once, with where its output goes.
type Run struct {
	Request api.CreateRun
	Output  io.Writer
	// Starting is called with each change of the instance, up to the one that ends its start. It
	// may be nil.
	Starting func(api.Instance)
	// Attached is required with Request.OneOff.Attach. It is called when the container waits for
	// its client, and replaces the copying of the log to Output. The container starts when it calls
	// [Client.Attach].
	Attached func(context.Context, api.Instance) error
}

// Run runs a command as a temporary job, copies its output from the first line to the last, and
// returns the finished run. It deletes the job before it returns, also if ctx ends. It waits for a
// controller that is away for up to cluster.JobLease. It is an error if any output may be missing.
func (c *Client) Run(ctx context.Context, r Run) (run cluster.Run, err error) {
	// not cancelled, because only the answer says what there is to delete
	job, err := c.CreateRun(context.WithoutCancel(ctx), r.Request)
	if err != nil {
		return run, err
	}
	ctx, discard := c.hold(ctx, job)
	defer discard()
	follow := c.copyOutput
	if r.Attached != nil {
		follow = c.attachOutput
	}
	unread := follow(ctx, job, r)
	if ctx.Err() != nil {
		return run, context.Cause(ctx)
	}
	_, refused := errors.AsType[*api.Problem](unread)
	if unread != nil && (!refused || r.Attached != nil) && !passing(unread) && unread != errNoLog {
		return run, unread // the output cannot be written, or the container will never start
	}
	_, run, err = c.WaitRun(ctx, job)
	if err == nil && unread != nil && run.ExitCode != nil {
		err = fmt.Errorf("the command exited with code %d, but its output may be incomplete: %v", *run.ExitCode, unread)
	}
	return run, err
}

// CreateRun starts a command as a job. Use it only for a detached one-off container; all other runs
// need a lease, which [Client.Run] renews.
func (c *Client) CreateRun(ctx context.Context, request api.CreateRun) (api.Job, error) {
	job, err := exchange[api.Job](ctx, c, http.MethodPost, "runs", nil, request)
	if problem, ok := errors.AsType[*api.Problem](err); ok && problem.Kind == "" && request.Project == "" && errors.Is(err, cluster.ErrNotFound) {
		return job, c.tooOld("`ciao run`")
	}
	return job, err
}

// hold renews a temporary job's lease until discard deletes the job. The context ends if the lease
// is lost.
func (c *Client) hold(ctx context.Context, job api.Job) (_ context.Context, discard func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() { cancel(c.keepLease(ctx, job)) })
	return ctx, func() {
		cancel(nil)
		renewing.Wait()
		c.discard(context.WithoutCancel(ctx), job)
	}
}

// keepLease renews a temporary job's lease until ctx ends, or until it has failed for too long.
func (c *Client) keepLease(ctx context.Context, job api.Job) error {
	for renewed := time.Now(); ; {
		if wait.Sleep(ctx, renewEvery); ctx.Err() != nil {
			return nil
		}
		err := c.call(ctx, http.MethodPost, jobPath(job.ID)+"/renew", nil, nil, nil)
		switch {
		case err == nil:
			renewed = time.Now()
		case time.Since(renewed) > cluster.JobLease:
			return fmt.Errorf("%w; the cluster will stop the command and delete job %s", err, job.Name)
		}
	}
}

// discard deletes a temporary job and waits until it is gone. If that fails, the job's lease ends.
func (c *Client) discard(ctx context.Context, job api.Job) {
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	if c.DeleteJob(ctx, job.ID) == nil {
		_ = c.followJob(ctx, job.ID, func(api.Job) bool { return false })
	}
}

// copyOutput waits for the job's instance to start, and follows its log. After a broken stream it
// reads the log again, and skips what it has written.
func (c *Client) copyOutput(ctx context.Context, job api.Job, r Run) error {
	out := &resumed{to: r.Output}
	var exited time.Time
	for ; ; wait.Sleep(ctx, reconnect) {
		found, err := c.Instances(ctx, InstanceFilter{Job: job.ID})
		if err == nil {
			found, err = c.Wait(ctx, found, startEnded, r.Starting)
		}
		if err == nil && len(found) == 0 {
			return errNoLog
		}
		if err == nil {
			i := found[0]
			r.Starting, out.skip = nil, out.written
			err = c.Logs(ctx, i.ID, Logs{Tail: -1, Follow: true, Whole: true}, out)
			switch {
			case i.ExitCode != nil:
				exited = cmp.Or(exited, time.Now())
			case i.State != cluster.Active && i.State != cluster.Stopping:
				return err // it has no result, and may never have had a log
			}
		}
		if !passing(err) || ctx.Err() != nil || !exited.IsZero() && time.Since(exited) > cleanupTimeout {
			return err
		}
	}
}

func startEnded(i api.Instance, gone bool) (bool, error) {
	return gone || i.State != cluster.Pending && i.State != cluster.Scheduled && i.State != cluster.Starting, nil
}

// resumed writes a stream that may begin again.
type resumed struct {
	to      io.Writer
	written int64
	skip    int64 // bytes that are still to be dropped
}

func (w *resumed) Write(data []byte) (int, error) {
	skipped := int(min(w.skip, int64(len(data))))
	w.skip -= int64(skipped)
	n, err := w.to.Write(data[skipped:])
	w.written += int64(n)
	return skipped + n, err
}
