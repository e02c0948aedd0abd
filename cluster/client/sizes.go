package client

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// ConfigureVolume changes the size of a volume, or whether it is backed up. See
// [Client.AwaitGrown].
func (c *Client) ConfigureVolume(ctx context.Context, ref string, settings api.ConfigureVolume) (api.Volume, error) {
	return exchange[api.Volume](ctx, c, http.MethodPatch, "volumes/"+url.PathEscape(ref)+"/settings", nil, settings)
}

// AwaitGrown waits until a volume's disk has grown to the volume's size.
func (c *Client) AwaitGrown(ctx context.Context, v api.Volume) (api.Volume, error) {
	return c.FollowGrowth(ctx, v, func(string) {})
}

// FollowGrowth is like [Client.AwaitGrown], and calls waiting with each new reason for the wait.
func (c *Client) FollowGrowth(ctx context.Context, v api.Volume, waiting func(reason string)) (api.Volume, error) {
	if !v.Growing {
		return v, nil
	}
	told := ""
	err := c.OnChange(ctx, []string{"volume"}, func() (bool, error) {
		now, err := c.Volume(ctx, v.ID)
		if err == nil {
			v = now
		}
		if v.Growing && v.Reason != "" && v.Reason != told {
			told = v.Reason
			waiting(told)
		}
		return !v.Growing, err
	})
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = failed(cluster.ErrTimeout, "volume %s does not have its new size yet (%s); the cluster keeps trying",
			cmp.Or(v.Name, v.ID), cmp.Or(v.Reason, "it is "+string(v.State)))
	}
	return v, err
}

// ResizeInstance changes the requirements of an instance. See [Client.AwaitResized].
func (c *Client) ResizeInstance(ctx context.Context, ref string, size api.ResizeInstance) (api.Instance, error) {
	return exchange[api.Instance](ctx, c, http.MethodPost, "instances/"+url.PathEscape(ref)+"/resize", nil, size)
}

// AwaitResized waits until an instance's node has applied the size that [Client.ResizeInstance]
// returned. A refusal is cluster.ErrConflict.
func (c *Client) AwaitResized(ctx context.Context, wanted api.Instance) (api.Instance, error) {
	i := wanted
	resize := func() api.Resize { return *cmp.Or(i.Resize, &api.Resize{}) }
	if !resize().Pending {
		return i, nil
	}
	err := c.OnChange(ctx, []string{api.ChangeInstance}, func() (bool, error) {
		now, err := c.Instance(ctx, i.ID)
		if err == nil {
			i = now
		}
		return !resize().Pending, err
	})
	switch {
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		err = failed(cluster.ErrTimeout, "instance %s does not have its new size yet (%s); the cluster keeps trying",
			i.Name, cmp.Or(resize().Reason, "it is "+string(i.State)))
	case err == nil && (i.VCPUs != wanted.VCPUs || i.MemoryMiB != wanted.MemoryMiB || i.DiskMiB != wanted.DiskMiB):
		err = failed(cluster.ErrConflict, "instance %s was not resized: %s", i.Name, cmp.Or(resize().Reason, "somebody else changed it; see `ciao list events`"))
	}
	return i, err
}

// StartInstanceWithData is [Client.StartInstance], but refuses an instance whose data was lost with
// its node, instead of starting it empty.
func (c *Client) StartInstanceWithData(ctx context.Context, ref string) (api.Instance, error) {
	i, err := c.Instance(ctx, ref)
	switch {
	case err != nil:
		return i, err
	case i.State == cluster.Stopped && i.Cause == cluster.CauseLocalData:
		return i, failed(cluster.ErrConflict, "instance %s is stopped: %s", i.Name, i.Reason)
	}
	return c.StartInstance(ctx, i.ID)
}

// RestartInstance stops an instance, starts it again, and waits until it is ready.
func (c *Client) RestartInstance(ctx context.Context, ref string) (api.Instance, error) {
	i, err := c.StopInstance(ctx, ref)
	if err == nil {
		_, err = c.Wait(ctx, []api.Instance{i}, Inactive, nil)
	}
	if err == nil {
		i, err = c.StartInstanceWithData(ctx, i.ID)
	}
	if err != nil {
		return i, err
	}
	started, err := c.Wait(ctx, []api.Instance{i}, Ready, nil)
	if err != nil {
		return i, err
	}
	return started[0], nil
}
