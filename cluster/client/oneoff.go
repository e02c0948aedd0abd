package client

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Attach starts a one-off container that waits for its client, and connects its main process with
// the streams and terminal sizes of e. It returns at the end of the output. See [Run.Attached].
func (c *Client) Attach(ctx context.Context, ref string, e Execution) error {
	conn, err := c.dial(ctx, "instances/"+url.PathEscape(ref)+"/attach", values("width", strconv.Itoa(e.Size.Width), "height", strconv.Itoa(e.Size.Height)))
	if err != nil {
		return err
	}
	_, err = stream.Attend(ctx, conn, stream.Terminal{Input: e.Input, Output: e.Output, Errors: e.Errors, Sizes: e.Sizes})
	return c.broken(err, "the command's input has ended")
}

// ImageDigests identifies the image of an instance's container. Two images are the same if they
// have a digest in common.
func (c *Client) ImageDigests(ctx context.Context, ref string) ([]string, error) {
	answer, err := get[api.ImageDigests](ctx, c, "instances/"+url.PathEscape(ref)+"/image", nil)
	return answer.Digests, err
}

// ImageTag compares the image of an instance's container with the one that its node has under the
// same tag.
func (c *Client) ImageTag(ctx context.Context, ref string) (api.ImageTag, error) {
	return get[api.ImageTag](ctx, c, "instances/"+url.PathEscape(ref)+"/tag", nil)
}

// Pull makes a node pull the image of a workload, and returns the image's digests. To do so, the
// node creates a one-off container that never starts. starting is called with each state of that
// instance; an error from it ends the wait.
func (c *Client) Pull(ctx context.Context, workload api.CreateWorkload, starting func(api.Instance) error) ([]string, error) {
	return c.pull(ctx, workload, true, starting)
}

// PullMissing is like [Client.Pull], but skips the registry if the node already has the image.
func (c *Client) PullMissing(ctx context.Context, workload api.CreateWorkload, starting func(api.Instance) error) ([]string, error) {
	return c.pull(ctx, workload, false, starting)
}

func (c *Client) pull(ctx context.Context, workload api.CreateWorkload, always bool, starting func(api.Instance) error) ([]string, error) {
	job, err := c.CreateRun(context.WithoutCancel(ctx), api.CreateRun{Recipe: &workload, OneOff: cluster.OneOff{Attach: true}, Pull: always})
	if err != nil {
		return nil, err
	}
	ctx, discard := c.hold(ctx, job)
	defer discard()
	switch i, err := c.awaitCreated(ctx, job, starting); {
	case err != nil:
		return nil, err
	case !awaitsClient(i):
		return nil, errors.New(reason(i))
	default:
		return c.ImageDigests(ctx, i.ID)
	}
}

// attachOutput calls r.Attached, unless the job's instance fails before it is created.
func (c *Client) attachOutput(ctx context.Context, job api.Job, r Run) error {
	i, err := c.awaitCreated(ctx, job, func(i api.Instance) error {
		if r.Starting != nil {
			r.Starting(i)
		}
		return nil
	})
	if err != nil || !awaitsClient(i) {
		return err
	}
	// The output of a container that never starts, or whose node is lost, never ends.
	attached, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() {
		if _, run, err := c.WaitRun(attached, job); err == nil && run.ExitCode == nil {
			cancel(errNoLog)
		}
	})
	if err = r.Attached(attached, i); context.Cause(attached) == errNoLog {
		return nil
	}
	return err
}

func awaitsClient(i api.Instance) bool {
	return i.Progress != nil && i.Progress.Step == cluster.StepAttach
}

// awaitCreated waits until a job's instance waits for its client, or its start has ended. It polls,
// because watchers may miss progress reports.
func (c *Client) awaitCreated(ctx context.Context, job api.Job, see func(api.Instance) error) (api.Instance, error) {
	for pause := 10 * time.Millisecond; ; pause = min(pause+pause/8, reconnect) {
		found, err := c.Instances(ctx, InstanceFilter{Job: job.ID})
		switch {
		case err != nil && !passing(err):
			return api.Instance{}, err
		case err != nil:
		case len(found) == 0:
			return api.Instance{}, errNoLog
		default:
			if ended, _ := startEnded(found[0], false); ended || awaitsClient(found[0]) {
				return found[0], nil
			}
			if err := see(found[0]); err != nil {
				return api.Instance{}, err
			}
		}
		if wait.Sleep(ctx, pause); ctx.Err() != nil {
			return api.Instance{}, context.Cause(ctx)
		}
	}
}

// RunDetached starts a one-off container without attaching to it, and returns its instance once it
// has started. If the container cannot start, its job is deleted. starting is as in [Run].
func (c *Client) RunDetached(ctx context.Context, request api.CreateRun, starting func(api.Instance)) (api.Instance, error) {
	job, err := c.CreateRun(context.WithoutCancel(ctx), request)
	if err != nil {
		return api.Instance{}, err
	}
	i := api.Instance{Name: job.Name + "-1-1"}
	last, err := c.awaitCreated(ctx, job, func(now api.Instance) error {
		i = now
		starting(now)
		return nil
	})
	if errors.Is(err, errNoLog) || err == nil && last.State == cluster.Failed {
		var run cluster.Run
		if _, run, err = c.WaitRun(ctx, job); errors.Is(err, cluster.ErrNotFound) || run.ExitCode != nil { // it has exited already
			return i, nil
		}
		err = cmp.Or(err, errors.New(run.Reason))
	}
	if err != nil {
		c.discard(context.WithoutCancel(ctx), job)
	}
	return last, err
}
