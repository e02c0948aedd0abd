package create

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"go.yaml.in/yaml/v4"
	"golang.org/x/crypto/ssh"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/templates"
)

// origin is how an instance came to be set up.
type origin int

const (
	anew   origin = iota // by its workload, from the image
	booted               // from a layer's disk
	woken                // from a layer's memory
)

// layered sets an instance up. Where another one of its workload has been before, it starts from
// the layer that is left of that; else setUp does it, and a layer is kept. In the end the instance
// runs what each has to run for itself.
func (c *creation) layered(ctx context.Context, setUp func(context.Context) error) error {
	key, err := c.layerKey()
	if err != nil {
		return err
	}
	if c.guest.begun { // somebody may have worked in it since its set-up failed
		key = ""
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
	if err == nil && from != woken {
		err = c.keepLayer(ctx, key)
	}
	if err != nil {
		return err
	}
	return c.draft.PerInstance(ctx, c.phases.pass)
}

// fromLayer makes the instance from a layer, if there is one for it. What does not work with the
// memory is tried with the disk alone, and what does not work with that is done anew.
func (c *creation) fromLayer(ctx context.Context, key string) (origin, error) {
	r := c.record
	if key == "" || c.request.Fresh || c.request.PackageUpgrade {
		return anew, nil
	}
	from, fits, err := c.claimLayer(ctx, key)
	if from == nil || err != nil {
		return anew, err
	}
	c.phases.say(instance.Message, "using a cached set-up (created %s); --fresh runs the set-up again", humanize.Time(from.SetUp))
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
	r.Layer, r.MAC, r.MachineID = "", "", ""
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
		c.phases.say(instance.Message, "the cached set-up is not used: it read %s, which has changed", stale)
	}
	return names
}

// claimLayer finds a layer for the instance and records that the instance needs it. fits reports
// whether the guest can resume from the layer's RAM snapshot.
func (c *creation) claimLayer(ctx context.Context, key string) (from *layer.Layer, fits bool, err error) {
	r := c.record
	accelerator, err := c.Prober.Choose(ctx, r.Accelerator)
	if err != nil {
		return nil, false, ccloudvm.HostError("cannot choose an accelerator", err)
	}
	shape, err := c.draft.Shape(accelerator)
	if err != nil {
		return nil, false, err
	}
	valid := c.validLayers(ctx, key) // too slow to do under the lock
	err = c.WithLayers(ctx, func(store layer.Store) error {
		layers := slices.DeleteFunc(store.Usable(), func(l layer.Layer) bool { return !slices.Contains(valid, l.Name) })
		if from = layer.Choose(layers, key, shape, r.Spec.VM.DiskGiB); from == nil {
			return nil
		}
		r.Layer, fits = from.Name, from.Fits(shape, r.Spec.VM.DiskGiB) && !namesItself(c.userData, r.Name)
		from.Used = time.Now()
		return errors.Join(store.Save(from), c.draft.Save())
	})
	return from, fits, err
}

// namesItself reports whether a cloud-config chooses the guest's host name. wake.sh would replace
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

// wakeLimit is how long a guest may take to answer that goes on from a memory, with hardware
// virtualisation.
const wakeLimit = 20 * time.Second

// wake has the guest go on from the layer's memory. It is the guest of the layer still, and gets
// its own identity by SSH, as which it answers then.
func (c *creation) wake(ctx context.Context, from *layer.Layer) error {
	if err := c.draft.LoadMemory(from); err != nil {
		return err
	}
	run, err := c.draft.Launch(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, run.Stretch(wakeLimit), ccloudvm.TimeoutError("the guest does not answer as another one"))
	defer cancel()
	c.phases.say(instance.PhaseNote, "%s", run.Accelerator.Reason)
	if err := c.becomeItself(ctx, from.Memory.HostKey); err != nil {
		return err
	}
	client, err := c.asItself(ctx, run.Stretch(wakeLimit/10))
	if err != nil {
		return err
	}
	defer client.Close()
	return c.draft.Share(ctx, client, c.phases.pass)
}

// becomeItself gives a guest that runs the identity of the instance. hostKey is the one that it
// has.
func (c *creation) becomeItself(ctx context.Context, hostKey string) error {
	r := c.record
	access, err := c.draft.Access()
	if err != nil {
		return err
	}
	if access.HostKey, _, _, _, err = ssh.ParseAuthorizedKey([]byte(hostKey)); err != nil {
		return err
	}
	script, err := templates.Read("ccloudvm/wake.sh")
	if err != nil {
		return err
	}
	identity, err := templates.Read("ccloudvm/identity.sh")
	if err != nil {
		return err
	}
	client, err := guest.Wait(ctx, access)
	if err != nil {
		return err
	}
	defer client.Close()
	var said bytes.Buffer
	now := fmt.Sprintf("%.3f", float64(time.Now().UnixMilli())/1000)
	err = client.Run(ctx, guest.Command{
		Argv:  []string{"sudo", "-n", "sh", "-c", script, "wake", r.Name, r.MachineID, r.MAC, r.UUID, now, c.host.PublicLine, identity},
		Stdin: strings.NewReader(c.host.PrivatePEM), Stderr: &said,
	})
	if err != nil && !errors.Is(err, guest.ErrLost) { // its network may have gone before it said how it ended
		return ccloudvm.GuestError(err, "the guest cannot be made another one: %v: %s", err, strings.TrimSpace(said.String()))
	}
	return nil
}

// asItself enters a guest as soon as it answers with its own key, and has its own address: a
// connection that was begun before may not outlive the change.
func (c *creation) asItself(ctx context.Context, patience time.Duration) (*guest.Client, error) {
	access, err := c.draft.Access()
	if err != nil {
		return nil, err
	}
	for {
		client, err := guest.Wait(ctx, access)
		if err == nil {
			limited, cancel := context.WithTimeout(ctx, patience)
			err = client.Run(limited, guest.Command{Argv: []string{"sh", "-c", "until [ -e /run/awake ]; do sleep 0.1; done"}})
			cancel()
			if err == nil {
				return client, nil
			}
			client.Close()
		}
		if wait.Sleep(ctx, pollEvery/2) != nil {
			return nil, errors.Join(context.Cause(ctx), err)
		}
	}
}

// giveUpLayer ends what was started from a layer. A memory that is of no use is forgotten, and so
// is a layer whose guest does not get ready.
func (c *creation) giveUpLayer(ctx context.Context, from *layer.Layer, how origin, cause error) error {
	if err := c.draft.Abort(ctx); err != nil {
		return err
	}
	switch {
	case how == woken:
		from.Memory = nil
	case errors.Is(cause, ccloudvm.ErrHost): // another one may have more luck
		return nil
	default:
		from.Ready = false
	}
	// Where that fails, the next one tries it, too.
	_ = c.Layout.Layers().Save(from)
	return nil
}
