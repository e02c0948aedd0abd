package create

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/dustin/go-humanize"
	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
)

// origin says how an instance was set up.
type origin int

const (
	anew   origin = iota // by its workload, from the image
	booted               // from a layer's disk
	woken                // from a layer's RAM snapshot
)

// layered sets an instance up from a layer if there is one. Otherwise it calls setUp and keeps the
// result as a layer. Either way, the per_instance and per_boot commands run last.
func (c *creation) layered(ctx context.Context, setUp func(context.Context) error) error {
	// A resumed set-up is not cached, because the user may have changed the guest. Its image may
	// have left the cache, too.
	var key string
	if !c.guest.begun {
		var err error
		if key, err = c.layerKey(); err != nil {
			return err
		}
	}
	if key != "" {
		c.ChooseShares(ctx, c.record)
		if err := c.describe(); err != nil {
			return err
		}
	}
	from, err := c.fromLayer(ctx, key)
	if err == nil && from == anew {
		err = setUp(ctx)
	}
	if err == nil && from == anew {
		err = c.loginShell(ctx)
	}
	if err == nil && from != woken {
		err = c.keepLayer(ctx, key)
	}
	if err == nil && from != woken {
		err = c.followHost(ctx)
	}
	if err != nil {
		return err
	}
	return c.reusingInstall(ctx, func() error { return c.draft.PerInstance(ctx, c.phases.pass) })
}

// fromLayer starts the instance from a layer, if there is one. If the RAM snapshot fails it boots
// the layer's disk, and if that fails too it returns anew.
func (c *creation) fromLayer(ctx context.Context, key string) (origin, error) {
	r := c.record
	if key == "" || c.request.Fresh || c.request.PackageUpgrade {
		return anew, nil
	}
	from, fits, err := c.claimLayer(ctx, key)
	if from == nil || err != nil {
		return anew, err
	}
	what := "set-up"
	if from.Install != nil {
		what = "set-up with dependencies"
	}
	c.phases.say(instance.Remark, "using a cached %s (created %s); --fresh runs the set-up again", what, humanize.Time(from.SetUp))
	for _, way := range []struct {
		origin
		phase string
		start func(context.Context, *layer.Layer) error
	}{{woken, "wake", c.wake}, {booted, "boot", c.bootCopy}} {
		if way.origin == woken && !fits {
			continue
		}
		c.phases.begin("disk")
		if err = c.copyLayer(ctx); err == nil {
			c.phases.begin(way.phase)
			if !fits {
				c.phases.say(instance.PhaseNote, "the cached set-up has no RAM snapshot for this machine, so it boots")
			}
			err = way.start(ctx, from)
		}
		if err == nil {
			c.parent = from
			return way.origin, nil
		}
		if ctx.Err() != nil {
			return anew, err
		}
		c.phases.say(instance.PhaseNote, "cannot start from the cache: %v", err)
		if err := c.giveUpLayer(ctx, from, way.origin, err); err != nil {
			return anew, err
		}
	}
	r.Layer, r.MachineID = "", ""
	if from.Install != nil { // the set-up below it may still work
		c.request.Install = nil
		return c.fromLayer(ctx, key)
	}
	return anew, c.draft.Save()
}

// validLayers returns the names of the key's layers whose inputs the instance has unchanged.
func (c *creation) validLayers(ctx context.Context, key string) (names []string) {
	m, stale := matcher{c.record.Spec.VM.Mounts, map[string]string{}}, ""
	for _, l := range c.Layout.Layers().Usable() {
		if l.Key != key {
			continue
		}
		if place := m.stale(ctx, l.Inputs); place != "" {
			stale = place
		} else {
			names = append(names, l.Name)
		}
	}
	if len(names) == 0 && stale != "" {
		c.phases.say(instance.Message, "the cached set-up is not used: it read %s, which is different now", stale)
	}
	return names
}

// claimLayer finds a layer for the instance and records that the instance needs it. fits reports
// whether the guest can resume from the layer's RAM snapshot.
func (c *creation) claimLayer(ctx context.Context, key string) (from *layer.Layer, fits bool, err error) {
	r := c.record
	accelerator, err := c.ProberFor(r.Spec).Choose(ctx, r.Accelerator)
	if err != nil {
		return nil, false, ccloudvm.HostError("cannot choose an accelerator", err)
	}
	accelerator = supervisor.LimitNesting(accelerator, r.Spec)
	shape, err := c.draft.Shape(accelerator)
	if err != nil {
		return nil, false, err
	}
	valid := c.validLayers(ctx, key) // too slow to do under the lock
	err = c.Disks().WithLayers(ctx, func(store layer.Store) error {
		usable := store.Usable()
		layers := slices.DeleteFunc(slices.Clone(usable), func(l layer.Layer) bool { return !slices.Contains(valid, l.Name) })
		if from = layer.Choose(layers, key, shape, r.Spec.VM.DiskGiB); from == nil {
			return nil
		}
		wakes := !namesItself(c.userData, r.Name)
		if install := c.request.Install; install != nil && wakes {
			from = cmp.Or(install.Choose(usable, from, shape, r.Spec.VM.DiskGiB), from)
		}
		r.Layer, fits = from.Name, wakes && from.Fits(shape, r.Spec.VM.DiskGiB)
		if fits { // the shape covers all that matters of it
			from.Memory.Accelerator = accelerator
		}
		from.Serve(c.consumer())
		return errors.Join(store.Save(from), c.draft.Save())
	})
	return from, fits, err
}

// namesItself reports whether a cloud-config chooses the guest's host name. Waking would replace
// it with the instance's.
func namesItself(userData []byte, name string) bool {
	var config struct {
		Hostname, FQDN string
		Preserve       bool `yaml:"preserve_hostname"`
	}
	return yaml.Unmarshal(userData, &config) != nil || cmp.Or(config.Hostname, name) != name || config.FQDN != "" || config.Preserve
}

// copyLayer makes a disk on top of the instance's layer, and an identity for the guest.
func (c *creation) copyLayer(ctx context.Context) (err error) {
	if err := c.draft.MakeDisk(ctx); err != nil {
		return err
	}
	c.host, err = c.draft.Identify(c.workspace, c.userData)
	return err
}

// bootCopy boots the guest, in which cloud-init applies the new identity.
func (c *creation) bootCopy(ctx context.Context, _ *layer.Layer) error {
	run, err := c.draft.Launch(ctx)
	if err != nil {
		return err
	}
	c.phases.say(instance.PhaseNote, "%s", run.Accelerator.Reason)
	return c.awaitSettled(ctx, run)
}

// wake resumes the guest from the layer's RAM snapshot.
func (c *creation) wake(ctx context.Context, from *layer.Layer) error {
	if err := c.draft.LoadMemory(from); err != nil {
		return err
	}
	return c.draft.Wake(ctx, c.host, from.Memory.Lease != instance.Lease(c.record), c.phases.pass)
}

// followHost gives a guest that has booted the caller's settings.
func (c *creation) followHost(ctx context.Context) error {
	run, _ := c.draft.Run()
	g, err := c.draft.Dial(ctx, run.LoginLimit())
	if err != nil {
		return err
	}
	defer g.Close()
	c.draft.FollowHost(ctx, g, c.phases.pass)
	return nil
}

// giveUpLayer stops a machine that failed to start from a layer. An unusable RAM snapshot is no
// longer offered, nor is a layer that does not boot.
func (c *creation) giveUpLayer(ctx context.Context, from *layer.Layer, how origin, cause error) error {
	if err := c.draft.Abort(ctx); err != nil {
		return err
	}
	switch {
	case how == woken:
		from.Memory = nil
	case errors.Is(cause, ccloudvm.ErrHost): // not the layer's fault
		return nil
	default:
		from.Ready = false
	}
	// If this fails, the next creation tries the layer again.
	_ = c.Layout.Layers().Save(from)
	return nil
}
