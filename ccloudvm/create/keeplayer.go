package create

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
)

// keepLayer turns the disk of a running instance whose set-up succeeded into a layer. Only the RAM
// snapshot takes extra space. If that fails, as on a full disk, there is simply no layer; an error
// means that the guest cannot continue.
func (c *creation) keepLayer(ctx context.Context, key string) error {
	r := c.record
	if !c.draft.Sealable() || key == "" || copied(r.Shares) || c.parent != nil && c.parent.Install != nil {
		return nil
	}
	inputs, setUp, err := c.provenance(ctx)
	if err != nil {
		c.phases.say(instance.Message, "the set-up is not cached: %v", err)
		return context.Cause(ctx)
	}
	// Among parallel creations, the first makes the layer.
	unlock, err := c.Layout.Layers().Lock(key)
	if err != nil {
		return nil
	}
	defer unlock()
	below := r.Layer
	l, err := c.beginLayer(ctx, key, inputs, setUp)
	if l == nil && err == nil {
		return nil
	}
	if err == nil {
		var lost error
		if lost, err = c.draft.Seal(ctx, l); lost != nil {
			return ccloudvm.HostError("the guest does not continue after its disk was cached", lost)
		}
	}
	if err != nil {
		r.Layer = below
		if saved := c.draft.Save(); saved != nil {
			return saved
		}
		if l != nil {
			err = errors.Join(err, c.Layout.Layers().Remove(l.Name))
		}
		return c.withoutLayer(ctx, err)
	}
	l.Ready = true
	l.Serve(c.consumer())
	return c.withoutLayer(ctx, errors.Join(
		os.Chmod(c.Layout.Layers().Path(l.Name, layer.DiskFile), 0o400), c.Layout.Layers().Save(l), c.Disks().SweepLayers(ctx)))
}

// provenance returns what the set-up on the instance's disk depends on, and when it ran.
func (c *creation) provenance(ctx context.Context) ([]layer.Input, time.Time, error) {
	if c.parent != nil {
		return c.parent.Inputs, c.parent.SetUp, nil
	}
	inputs, err := inputsOf(ctx, c.accessed, c.guest.began)
	return inputs, time.Now(), err
}

// private returns the value of [layer.Layer.Private] for the set-up.
func (c *creation) private() string {
	if strings.Contains(c.workspace.HTTPProxy+c.workspace.HTTPSProxy, "@") {
		return "the password of your proxy"
	}
	return ""
}

func (c *creation) consumer() string {
	return cmp.Or(c.request.Consumer, Consumer(c.Manager, c.request.Workload))
}

// Consumer returns the name of a workload in [layer.Layer.Served].
func Consumer(m *instance.Manager, workload string) string {
	if path := filepath.Join(m.Caller.WorkDir, workload); !filepath.IsAbs(workload) && regular(path) {
		return path
	}
	return workload
}

// withoutLayer logs why no layer was kept. It returns an error only if the creation is cancelled.
func (c *creation) withoutLayer(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil {
		c.Log.Debug("no layer was kept", "instance", c.record.Name, "err", err)
	}
	return nil
}

// beginLayer records a new layer that is not ready yet, and that the instance needs it. It returns
// nil if an equivalent layer exists.
func (c *creation) beginLayer(ctx context.Context, key string, inputs []layer.Input, setUp time.Time) (*layer.Layer, error) {
	r := c.record
	run, err := c.draft.Run()
	if err != nil {
		return nil, err
	}
	shape, err := c.draft.Shape(run.Accelerator)
	if err != nil {
		return nil, err
	}
	l := &layer.Layer{
		Name:     key + "-" + strings.ReplaceAll(r.UUID, "-", "")[:8],
		Version:  layer.Version,
		Key:      key,
		Workload: r.Workload,
		Below:    r.Layer,
		Image:    r.Image,
		DiskGiB:  r.Spec.VM.DiskGiB,
		Inputs:   inputs,
		User:     c.Caller.GuestUser(),
		Private:  c.private(),
		SetUp:    setUp,
		Created:  time.Now(),
	}
	for _, name := range r.Spec.Images {
		if mount, found := r.ImageMount(name); found {
			l.Images = append(l.Images, mount.GuestPath)
		}
	}
	if c.draft.RoomForMemory() && shape != "" {
		l.Memory = &layer.Memory{Shape: shape, Accelerator: run.Accelerator, Lease: instance.Lease(r)}
	}
	err = c.Disks().WithLayers(ctx, func(layer.Store) error {
		same := slices.DeleteFunc(c.Layout.Layers().Usable(), func(other layer.Layer) bool { return !slices.Equal(other.Inputs, inputs) })
		there := layer.Choose(same, key, shape, r.Spec.VM.DiskGiB)
		if there != nil && !c.request.Fresh && (l.Memory == nil || there.Fits(shape, r.Spec.VM.DiskGiB)) {
			l = nil
			return nil
		}
		if err := os.Mkdir(c.Layout.Layers().Path(l.Name), 0o700); err != nil {
			return err
		}
		r.Layer = l.Name
		return errors.Join(c.Layout.Layers().Save(l), c.draft.Save())
	})
	return l, err
}
