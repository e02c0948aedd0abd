package instance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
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
	c.record.Due = len(c.record.Spec.PerInstance) > 0
	return c.perInstance(ctx, c.record, c.phases.pass)
}

// fromLayer makes the instance from a layer, if there is one for it. What does not work with the
// memory is tried with the disk alone, and what does not work with that is done anew.
func (c *creation) fromLayer(ctx context.Context, key string) (origin, error) {
	r := c.record
	if key == "" || c.request.Fresh || c.request.PackageUpgrade {
		return anew, nil
	}
	r.Shares = chooseShares(ctx, r.Spec.VM.Mounts, r.Image, c.Caller.UID == 0)
	from, fits, err := c.claimLayer(ctx, key)
	if from == nil || err != nil {
		return anew, err
	}
	for _, way := range []struct {
		origin
		phase string
		start func(context.Context, *layer) error
	}{{woken, "wake", c.wake}, {booted, "boot", c.bootCopy}} {
		if way.origin == woken && !fits {
			continue
		}
		c.phases.begin("disk")
		if err = c.copyLayer(ctx, from); err == nil {
			c.phases.begin(way.phase)
			if !fits {
				c.phases.say(PhaseNote, "it is set up already, but no memory is kept for such CPUs, memory, mounts and networks")
			}
			err = way.start(ctx, from)
		}
		if err == nil {
			return way.origin, nil
		}
		if ctx.Err() != nil {
			return anew, err
		}
		c.phases.say(PhaseNote, "that does not work: %v", err)
		if err := c.giveUpLayer(ctx, from, way.origin, err); err != nil {
			return anew, err
		}
	}
	r.Layer, r.MAC, r.MachineID = "", "", ""
	return anew, c.save(r)
}

// claimLayer finds a layer for the instance and notes that it needs it.
func (c *creation) claimLayer(ctx context.Context, key string) (from *layer, fits bool, err error) {
	r := c.record
	accelerator, err := c.Prober.Choose(ctx, r.Accelerator)
	if err != nil {
		return nil, false, hostError("cannot choose an accelerator", err)
	}
	shape, err := c.shape(r, accelerator)
	if err != nil {
		return nil, false, err
	}
	err = c.allocate(ctx, func([]string) error {
		if from = chooseLayer(c.Layout.usableLayers(), key, shape, r.Spec.VM.DiskGiB); from == nil {
			return nil
		}
		r.Layer, fits = from.name, from.fits(shape, r.Spec.VM.DiskGiB)
		from.Used = time.Now()
		return errors.Join(c.Layout.saveLayer(from), c.save(r))
	})
	return from, fits, err
}

// copyLayer makes a disk on top of a layer, and an identity for the guest.
func (c *creation) copyLayer(ctx context.Context, from *layer) error {
	r := c.record
	r.MAC, r.MachineID = hardwareAddress(r.UUID), machineID(r.UUID)
	if err := overlay(ctx, c.Layout.layer(from.name, diskFile), c.Layout.file(r.Name, diskFile), r.Spec.VM.DiskGiB); err != nil {
		return hostError("cannot make the disk", err)
	}
	if err := c.bios(ctx); err != nil {
		return err
	}
	return c.identify()
}

// overlay makes an empty disk on top of another one, without a look at that: it may be in use.
func overlay(ctx context.Context, below, path string, gib int) error {
	_, err := qemuImg(ctx, "create", "-q", "-u", "-f", "qcow2", "-F", "qcow2", "-b", below, "-o", "lazy_refcounts=on", "--", path, fmt.Sprintf("%dG", gib))
	return err
}

// bootCopy boots the guest, in which cloud-init applies the new identity.
func (c *creation) bootCopy(ctx context.Context, _ *layer) error {
	run, err := c.launch(ctx, c.record.Name)
	if err != nil {
		return err
	}
	c.phases.say(PhaseNote, "%s", run.Accelerator.Reason)
	return c.awaitSettled(ctx, run)
}

// wakeLimit is how long a guest may take to answer that goes on from a memory, with hardware
// virtualisation.
const wakeLimit = 20 * time.Second

// wake has the guest go on from the layer's memory. It is the guest of the layer still, and gets
// its own identity by SSH, as which it answers then.
func (c *creation) wake(ctx context.Context, from *layer) error {
	r, memory := c.record, from.Memory
	if err := os.Link(c.Layout.layer(from.name, memoryFile), c.Layout.file(r.Name, memoryFile)); err != nil {
		return hostError("cannot use the memory", err)
	}
	s := suspension{Machine: memory.Machine, Accelerator: memory.Accelerator, VM: r.Spec.VM, Shares: r.Shares, At: time.Now(), Woken: true, VGA: true}
	if err := writeJSON(c.Layout.file(r.Name, suspendedFile), s); err != nil {
		return hostError("cannot use the memory", err)
	}
	run, err := c.launch(ctx, r.Name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, stretch(run.Accelerator, wakeLimit), timeoutError("the guest does not answer as another one"))
	defer cancel()
	c.phases.say(PhaseNote, "%s", run.Accelerator.Reason)
	if err := c.becomeItself(ctx, memory.HostKey); err != nil {
		return err
	}
	client, err := c.asItself(ctx, stretch(run.Accelerator, wakeLimit/10))
	if err != nil {
		return err
	}
	defer client.Close()
	return c.share(ctx, client, r, c.phases.pass)
}

// becomeItself gives a guest that runs the identity of the instance. hostKey is the one that it
// has.
func (c *creation) becomeItself(ctx context.Context, hostKey string) error {
	r := c.record
	access, err := c.access(r)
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
		return guestError(err, "the guest cannot be made another one: %v: %s", err, strings.TrimSpace(said.String()))
	}
	return nil
}

// asItself enters a guest as soon as it answers with its own key, and has its own address: a
// connection that was begun before may not outlive the change.
func (c *creation) asItself(ctx context.Context, patience time.Duration) (*guest.Client, error) {
	access, err := c.access(c.record)
	if err != nil {
		return nil, err
	}
	for {
		client, err := guest.Wait(ctx, access)
		if err == nil {
			limited, cancel := context.WithTimeout(ctx, patience)
			err = client.Run(limited, guest.Command{Script: "until [ -e /run/awake ]; do sleep 0.1; done"})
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
func (c *creation) giveUpLayer(ctx context.Context, from *layer, how origin, cause error) error {
	name := c.record.Name
	if _, err := c.halt(ctx, name, qemu.Limits{Quit: quitLimit}); err != nil {
		return err
	}
	c.dismiss(ctx, name)
	if err := c.Layout.forget(name); err != nil {
		return hostError("cannot forget the memory", err)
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
	_ = c.Layout.saveLayer(from)
	return nil
}
