package create

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

// make runs the phases of a creation. When one is resumed, a guest that has reached the workload's
// commands is kept; any other is created again.
func (c *creation) make(ctx context.Context) (err error) {
	if c.cache, err = serveDownloads(filepath.Join(c.Layout.Cache, "downloads"), http.DefaultClient); err != nil {
		return err
	}
	defer c.cache.close()
	if !c.workload.MayDownload() {
		c.cache.token = "" // the guest does not learn the secret
	}
	if !c.guest.begun {
		c.phases.begin("image")
		if err := c.image(ctx); err != nil {
			return err
		}
	}
	if err := c.layered(ctx, c.setUp); err != nil {
		return err
	}
	c.phases.end(false)
	c.record.Complete, c.record.Failure, c.record.Request, c.record.Phases = true, "", nil, c.phases.list
	return c.draft.Save()
}

// setUp runs the workload's set-up in the guest, or what remains of it.
func (c *creation) setUp(ctx context.Context) (err error) {
	if c.guest.begun {
		err = c.goOn(ctx)
	} else {
		c.phases.begin("disk")
		err = c.prepare(ctx)
	}
	if err != nil {
		return err
	}
	for boots := 1; ; boots++ {
		err = c.boot(ctx)
		if !errors.Is(err, errOff) || boots == maxBoots {
			return err
		}
		c.phases.say(instance.PhaseNote, "%v; starting it again", err)
	}
}

// maxBoots limits how often a guest is started again after its set-up has shut it down.
const maxBoots = 3

// boot starts the guest and returns when it is ready.
func (c *creation) boot(ctx context.Context) error {
	if !c.draft.Running() {
		c.phases.begin("boot")
		run, err := c.draft.Launch(ctx)
		if err != nil {
			return err
		}
		c.phases.say(instance.PhaseNote, "%s", run.Accelerator.Reason)
		c.guest.run = run
		if err := c.guest.follow(ctx); err != nil {
			return err
		}
	}
	return c.enter(ctx, c.guest.run)
}

// image gets the base image.
func (c *creation) image(ctx context.Context) error {
	request := ImageRequest(c.record.Spec, c.request.ImagePolicy)
	base, err := c.Images.Ensure(ctx, request, func(p image.Progress) { c.phases.say(instance.PhaseNote, "%s", describe(p)) })
	if err != nil {
		return ImageError(err)
	}
	if err := c.draft.UseImage(ctx, base); err != nil {
		return err
	}
	if err := c.fitDisk(ctx); err != nil {
		return err
	}
	return errors.Join(c.programs(ctx), c.images(ctx))
}

// fitDisk enlarges a disk that would be smaller than its base image.
func (c *creation) fitDisk(ctx context.Context) error {
	info, err := image.Inspect(ctx, c.record.Image.Disk)
	if err != nil {
		return ImageError(err)
	}
	vm := &c.record.Spec.VM
	if least := disks.GiB(info.VirtualBytes); vm.DiskGiB < least {
		c.phases.say(instance.Message, "warning: the disk gets %d GiB, not %d: it cannot be smaller than its base image", least, vm.DiskGiB)
		vm.DiskGiB = least
	}
	return nil
}

// ImageRequest returns the request for a spec's base image.
func ImageRequest(spec ccloudvm.Spec, policy image.Policy) image.Request {
	request := image.Request{Name: spec.BaseImage, Packages: spec.Packages, Policy: policy, Arch: spec.VM.Architecture()}
	if spec.BaseImageURL != "" {
		request.Source = image.Source{URL: spec.BaseImageURL, Digest: spec.BaseImageDigest}
		if ccloudvm.IsDigestList(spec.BaseImageDigest) {
			request.Source.Digest, request.Source.SumsURL = "", spec.BaseImageDigest
		}
	}
	return request
}

// images builds the images for VMs that run inside the guest. If that fails, the guest builds them
// itself or does without.
func (c *creation) images(ctx context.Context) error {
	for _, name := range c.record.Spec.Images {
		made, err := c.Images.Tiny(ctx, func(p image.Progress) { c.phases.say(instance.PhaseNote, "%s: %s", name, describe(p)) })
		if err := context.Cause(ctx); err != nil {
			return err
		}
		if err != nil {
			c.phases.say(instance.PhaseNote, "%s: cannot be built on the host: %v", name, err)
			continue
		}
		if err := c.draft.MountImage(ctx, name, made); err != nil {
			return err
		}
	}
	return nil
}

// ImageEvent converts an image's progress to an event.
func ImageEvent(p image.Progress) instance.Event {
	return instance.Event{Kind: instance.PhaseNote, Text: describe(p), Time: time.Now()}
}

// describe formats an image's progress.
func describe(p image.Progress) string {
	text := p.Phase
	if p.Text != "" {
		text += ": " + p.Text
	}
	if p.Total > 0 {
		text += fmt.Sprintf(" %d of %d MiB", p.Done>>20, p.Total>>20)
	} else if p.Done > 0 {
		text += fmt.Sprintf(" %d MiB", p.Done>>20)
	}
	return text
}

// ImageError classifies a failure to get an image.
func ImageError(err error) error {
	class := ccloudvm.ErrHost
	if errors.Is(err, image.ErrUnknown) {
		class = ccloudvm.ErrNotFound
	}
	if errors.Is(err, image.ErrDigest) || errors.Is(err, image.ErrUnsafe) || errors.Is(err, image.ErrNoImage) {
		class = ccloudvm.ErrInvalid
	}
	return &ccloudvm.Error{Class: class, Text: "cannot get the base image: " + err.Error(), Cause: err}
}

// prepare creates the disk, the host key and the seed.
func (c *creation) prepare(ctx context.Context) (err error) {
	if err := c.draft.MakeDisk(ctx); err != nil {
		return err
	}
	c.ChooseShares(ctx, c.record)
	if c.host, err = c.draft.NewHostKey(); err != nil {
		return err
	}
	return c.seed()
}

// proxies stores a machine's proxy settings in the workspace.
func (c *creation) proxies(vm ccloudvm.VM) error {
	p, err := workload.GuestProxy(vm, c.Caller.Getenv)
	c.workspace.HTTPProxy, c.workspace.HTTPSProxy, c.workspace.NoProxy = p.HTTP, p.HTTPS, p.No
	return err
}

// describe completes the workspace from the record, and renders the cloud-config.
func (c *creation) describe() error {
	ws, r := &c.workspace, c.record
	instance.Describe(r, ws)
	proxy, proxyScript, err := c.draft.SetUpProxy()
	if err != nil {
		return err
	}
	ws.NoProxy = proxy.No
	ws.Packages = wantsPackages(r.Spec, r.Image.Packages)
	if !r.Spec.VM.Egress.Restricted() { // the cache would fetch any URL
		ws.HTTPServerPort = int(netip.MustParseAddrPort(c.cache.listener.Addr().String()).Port())
	}
	if ws.PublicKey, err = c.PublicKey(); err != nil {
		return err
	}
	if c.guest.commands, err = c.workload.Commands(*ws); err != nil {
		return err
	}
	c.userData, err = render(c.workload, *ws, c.host, c.cache.token, proxyScript)
	return err
}

// seed renders the cloud-config and writes the NoCloud seed.
func (c *creation) seed() error {
	if err := c.describe(); err != nil {
		return err
	}
	if c.request.Inspect != nil {
		c.request.Inspect(c.userData)
	}
	return c.draft.WriteSeed(c.userData)
}
