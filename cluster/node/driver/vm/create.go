package vm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/seed"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Create implements driver.Driver. It makes the machine's disk and seed.
func (d *Driver) Create(ctx context.Context, instance driver.Instance, progress func(step, message string)) error {
	if progress == nil {
		progress = func(string, string) {}
	}
	return driver.Classify(cluster.Wrap(d.create(ctx, instance, progress), "create virtual machine %s", instance.Name))
}

func (d *Driver) create(ctx context.Context, instance driver.Instance, progress func(step, message string)) error {
	if !cluster.ValidID(instance.ID) {
		return fmt.Errorf("%w: %q is not the id of an instance", cluster.ErrInvalid, instance.ID)
	}
	if instance.Spec.Privileged {
		return fmt.Errorf("%w: a virtual machine cannot be privileged", cluster.ErrPermission)
	}
	if instance.Spec.Requirements.MemoryMiB < d.arch.MinMemoryMiB {
		return fmt.Errorf("%w: on %s it boots by UEFI, which needs more memory; set requirements.memory_mib to at least %d", cluster.ErrInvalid, d.arch.Name, d.arch.MinMemoryMiB)
	}
	c := d.carrier(instance.ID)
	before, err := c.describe()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	switch {
	case before.Generation == instance.Generation:
		return nil
	case before.Generation > instance.Generation:
		return fmt.Errorf("%w: the node already has generation %d of the instance, and this is %d", cluster.ErrConflict, before.Generation, instance.Generation)
	}
	if err := d.checkBoot(ctx); err != nil { // once its start has begun, a job cannot go elsewhere
		return err
	}
	if err := os.MkdirAll(c.Directory, 0o700); err != nil {
		return err
	}
	if before.Generation > 0 || c.Has(arrivalFile) { // an older generation, or an unfinished migration
		if err := d.reset(ctx, c); err != nil {
			return err
		}
	}
	described := d.describe(instance)
	described.Base = before.Base
	if err := reachable(instance.Volumes); err != nil {
		return err
	}
	switch {
	case instance.Spec.BootsFromVolume() && len(instance.Volumes) == 0:
		return fmt.Errorf("%w: it has neither an image nor a volume to boot from", cluster.ErrInvalid)
	case before.Generation == 0 && !instance.Spec.BootsFromVolume():
		if err := makeDisk(ctx, c, instance, &described, progress); err != nil {
			return err
		}
	}
	if err := makeVariables(c, described.Firmware); err != nil {
		return err
	}
	configured, err := configure(seedOf(instance), instance.Spec)
	if err != nil {
		return fmt.Errorf("%w: %w", cluster.ErrInvalid, err)
	}
	if err := seed.Write(c.File(seedFile), configured); errors.As(err, new(*fs.PathError)) || errors.As(err, new(*os.LinkError)) {
		return err // of the write
	} else if err != nil {
		return fmt.Errorf("%w: %w", cluster.ErrInvalid, err)
	}
	if err := context.Cause(ctx); err != nil {
		return err
	}
	defer d.Changed(c.ID)
	return statefile.WriteJSON(c.File(machineFile), described, false)
}

// reset kills QEMU, and leaves the machine as if it had never been started.
func (d *Driver) reset(ctx context.Context, c carrier) error {
	if err := c.End(ctx, 0, d.Scaled(killWait)); err != nil {
		return err
	}
	if err := c.Forget(); err != nil {
		return err
	}
	return os.RemoveAll(c.File(arrivalFile))
}

// makeDisk makes the machine's disk, and replaces one that an interrupted Create left.
func makeDisk(ctx context.Context, c carrier, instance driver.Instance, described *description, progress func(step, message string)) error {
	if instance.Image == nil {
		return fmt.Errorf("%w: there is no image %s; upload it with `ciao create image`", cluster.ErrNotFound, instance.Spec.Image)
	}
	progress("disk", "")
	described.Base = string(instance.Image.Format)
	for _, name := range []string{baseFile, diskFile} {
		if err := os.Remove(c.File(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if os.Link(instance.Image.Path, c.File(baseFile)) != nil { // it is on another file system
		if err := os.Symlink(instance.Image.Path, c.File(baseFile)); err != nil {
			return err
		}
	}
	base := image.Image{Disk: c.File(baseFile), Format: described.Base}
	if err := image.Overlay(ctx, base, c.File(diskFile), instance.Spec.Requirements.DiskMiB<<20); err != nil {
		return fmt.Errorf("image %s: %w", instance.Spec.Image, usable(ctx, err))
	}
	return nil
}

// usable classifies what is wrong with an image.
func usable(ctx context.Context, err error) error {
	switch {
	case context.Cause(ctx) != nil, errors.Is(err, image.ErrTools):
		return err
	case strings.Contains(err.Error(), "No space left on device"): // as qemu-img puts it
		return fmt.Errorf("%w: %w", syscall.ENOSPC, err)
	case strings.Contains(err.Error(), "Failed to get"):
		// the qemu-img of a killed launcher may still hold the lock for a moment
		return fmt.Errorf("%w: %w", cluster.ErrUnavailable, err)
	}
	return fmt.Errorf("%w: %w", cluster.ErrInvalid, err)
}

// makeVariables gives a machine with UEFI its variables, once.
func makeVariables(c carrier, firmware cluster.Firmware) error {
	if firmware != cluster.UEFI || c.Has(varsFile) {
		return nil
	}
	parts, err := findUEFI(c.arch)
	if err != nil {
		return err
	}
	template, err := os.ReadFile(parts.Vars)
	if err != nil {
		return err
	}
	return statefile.Write(c.File(varsFile), template, false)
}

func findUEFI(a arch.Arch) (arch.Firmware, error) {
	parts, found := a.FindUEFI()
	if found {
		return parts, nil
	}
	remedy := "install the package " + a.UEFIPackage.Apt + " there"
	if a.PC {
		remedy += ", or use firmware bios"
	}
	return parts, fmt.Errorf("%w: this node has no UEFI firmware; %s", cluster.ErrConflict, remedy)
}

func seedOf(instance driver.Instance) seed.Seed {
	return seed.Seed{
		InstanceID: instance.ID,
		Hostname:   instance.Name,
		PublicKeys: instance.Spec.SSHKeys,
		UserData:   []byte(instance.Spec.CloudInit),
		Accepted:   instance.Spec.CloudInit != "", // by the controller; the template is not
		Interface:  seed.Interface{Name: "eth0", MAC: instance.Network.MAC},
	}
}
