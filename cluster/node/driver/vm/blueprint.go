package vm

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"sync/atomic"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/arch"
)

// blueprint is a machine as it runs. Its workload may have been resized since it started.
type blueprint struct {
	qemu.Hardware
	VCPUs      cluster.CPU `json:"vcpus"`
	MemoryMiB  int64       `json:"memory_mib"`
	Base       string      `json:"base"`
	GuestAgent bool        `json:"guest_agent"`
}

func notLive(format string, args ...any) error {
	err := fmt.Errorf("%w: it cannot move live, because %s; move it with --restart", cluster.ErrConflict, fmt.Sprintf(format, args...))
	return cluster.WithCause(err, cluster.CauseNotLive)
}

// Blueprint implements driver.Migrator.
func (d *Driver) Blueprint(ctx context.Context, id string) (json.RawMessage, error) {
	c := d.carrier(id)
	described, running, err := c.inspect()
	if err != nil {
		return nil, driver.Classify(err)
	} else if !running {
		return nil, notLive("it is not running")
	}
	b, err := d.blueprint(ctx, c, described)
	if err != nil {
		return nil, driver.Classify(cluster.Wrap(err, "describe the virtual machine"))
	}
	if b.DiskPorts == 0 {
		return nil, notLive("an older version of ciao has started it")
	}
	return json.Marshal(b)
}

func (d *Driver) blueprint(ctx context.Context, c carrier, described description) (blueprint, error) {
	b := blueprint{VCPUs: described.VCPUs, MemoryMiB: described.MemoryMiB, Base: described.Base, GuestAgent: described.GuestAgent}
	err := c.talk(ctx, func(monitor *qemu.Monitor) (err error) {
		b.Hardware, err = d.hardware(ctx, c.ID, monitor)
		return err
	})
	return b, err
}

// hardware describes a running machine. It reads the CPU once for each QEMU process.
func (d *Driver) hardware(ctx context.Context, id string, monitor *qemu.Monitor) (qemu.Hardware, error) {
	known := d.processorOf(id)
	h, err := monitor.HardwareWith(ctx, known.Load())
	if err == nil {
		known.Store(h.Processor)
	}
	return h, err
}

// processorOf returns the cached CPU of an instance's current QEMU. A new QEMU gets a new entry.
func (d *Driver) processorOf(id string) *atomic.Pointer[qemu.Processor] {
	entry, _ := d.processors.LoadOrStore(id, new(atomic.Pointer[qemu.Processor]))
	return entry.(*atomic.Pointer[qemu.Processor])
}

func parseBlueprint(encoded json.RawMessage) (b blueprint, err error) {
	if err := json.Unmarshal(encoded, &b); err != nil {
		return b, notLive("the target does not understand its description (%v)", err)
	}
	return b, nil
}

// CheckBlueprint implements driver.Migrator.
func (d *Driver) CheckBlueprint(ctx context.Context, encoded json.RawMessage) error {
	if encoded == nil {
		return driver.Classify(d.checkBoot(ctx))
	}
	b, err := parseBlueprint(encoded)
	if err == nil {
		_, err = d.offering(ctx, d.canContinue(b))
	}
	return driver.Classify(err)
}

func (d *Driver) canContinue(b blueprint) func(offer) error {
	return func(o offer) error { return b.fits(o, d.arch, codeBytes(d.arch)) }
}

// codeBytes is the size of this node's UEFI firmware; 0 if it has none.
func codeBytes(a arch.Arch) int64 {
	parts, _ := a.FindUEFI()
	info, err := os.Stat(parts.Code)
	if err != nil {
		return 0
	}
	return info.Size()
}

// fits returns why a node cannot continue the machine.
func (b blueprint) fits(o offer, a arch.Arch, codeBytes int64) error {
	// A guest with a pinned CPU uses nothing that is newer than its machine type.
	pinned := b.Processor != nil && a.PC
	switch {
	case b.Accelerator != o.Accelerator:
		return notLive("it runs on the accelerator %s, and the target uses %s", b.Accelerator, o.Accelerator)
	case !pinned && !o.AtLeast(b.Major, b.Minor):
		return notLive("it runs in QEMU %d.%d, and the target has only %d.%d", b.Major, b.Minor, o.Major, o.Minor)
	case !slices.Contains(o.Types, b.Type):
		return notLive("the target's QEMU %d.%d does not have its machine type %s", o.Major, o.Minor, b.Type)
	case b.CodeBytes != 0 && b.CodeBytes != codeBytes:
		return notLive("the target has no UEFI firmware of the same size (package %s)", a.UEFIPackage.Apt)
	}
	return b.fitsCPU(o, a)
}

func (b blueprint) fitsCPU(o offer, a arch.Arch) error {
	kvm, p := b.Accelerator == qemu.KVM, b.Processor
	if p == nil { // an older launcher describes only its host
		if !kvm {
			return nil
		}
		p = &qemu.Processor{Model: "host", Features: b.Features}
	}
	switch vendor, missing := p.Properties["vendor"], o.Missing(p.Features); {
	case kvm && vendor != "" && vendor != o.Vendor: // no model hides how the vendors differ
		return notLive("its CPU is from %s, and the target's is from %s", vendor, o.Vendor)
	case kvm && (p.Model == "host" || p.Model == "max") && b.CPU != o.CPU:
		return unequalCPU(a, "its CPU is %s, and the target's is %s", b.CPU, o.CPU)
	case !slices.Contains(o.models, p.Model):
		return unequalCPU(a, "the target's QEMU does not have its CPU model %s", p.Model)
	case len(missing) > 0:
		return unequalCPU(a, "the target's CPU lacks the features %s", firstFew(missing))
	}
	return nil
}

// unequalCPU is a refusal that a common CPU model would have avoided.
func unequalCPU(a arch.Arch, format string, args ...any) error {
	if !a.PC {
		return notLive(format, args...)
	}
	return fmt.Errorf("%w, and for later moves set launcher.cpu_model in the cluster file to a model that all nodes have", notLive(format, args...))
}
