package vm

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/driver"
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
	b, err := c.blueprint(ctx, described)
	if err != nil {
		return nil, driver.Classify(cluster.Wrap(err, "describe the virtual machine"))
	}
	if b.DiskPorts == 0 {
		return nil, notLive("an older version of ciao has started it")
	}
	return json.Marshal(b)
}

func (c carrier) blueprint(ctx context.Context, described description) (blueprint, error) {
	b := blueprint{VCPUs: described.VCPUs, MemoryMiB: described.MemoryMiB, Base: described.Base, GuestAgent: described.GuestAgent}
	err := c.talk(ctx, func(monitor *qemu.Monitor) (err error) {
		b.Hardware, err = monitor.Hardware(ctx)
		return err
	})
	return b, err
}

func parseBlueprint(encoded json.RawMessage) (b blueprint, err error) {
	if err := json.Unmarshal(encoded, &b); err != nil {
		return b, notLive("the target does not understand its description (%v)", err)
	}
	return b, nil
}

// CheckBlueprint implements driver.Migrator.
func (d *Driver) CheckBlueprint(ctx context.Context, encoded json.RawMessage) error {
	b, err := parseBlueprint(encoded)
	if err != nil {
		return err
	}
	// Only a refusal needs a fresh description. If QEMU has changed for the worse, it refuses the
	// machine itself, before the guest pauses.
	if known := d.host.Load(); known != nil && b.fits(*known, codeBytes()) == nil {
		return nil
	}
	accelerator, err := d.choose(ctx)
	if err != nil {
		return err
	}
	h, err := d.startHelper(ctx, accelerator.Kind, nil)
	if err != nil {
		return driver.Classify(err)
	}
	defer h.end()
	host, err := h.Host(ctx)
	if err != nil {
		return driver.Classify(cluster.Wrap(err, "describe the node's QEMU"))
	}
	d.host.Store(&host)
	return b.fits(host, codeBytes())
}

// codeBytes is the size of this node's UEFI firmware; 0 if it has none.
func codeBytes() int64 {
	parts, _ := findUEFI()
	info, err := os.Stat(parts.Code)
	if err != nil {
		return 0
	}
	return info.Size()
}

// fits returns why a host cannot continue the machine.
func (b blueprint) fits(host qemu.Host, codeBytes int64) error {
	lacking := slices.DeleteFunc(slices.Clone(b.Features), func(name string) bool { return !slices.Contains(host.Lacking, name) })
	switch {
	case b.Accelerator != host.Accelerator:
		return notLive("it runs on the accelerator %s, and the target uses %s", b.Accelerator, host.Accelerator)
	case slices.Compare([]int{host.Major, host.Minor}, []int{b.Major, b.Minor}) < 0:
		return notLive("it runs in QEMU %d.%d, and the target has only %d.%d", b.Major, b.Minor, host.Major, host.Minor)
	case !slices.Contains(host.Types, b.Type):
		return notLive("the target's QEMU does not have its machine type %s", b.Type)
	case b.Accelerator == qemu.KVM && b.CPU != host.CPU:
		return notLive("its CPU is %s, and the target's is %s", b.CPU, host.CPU)
	case b.Accelerator == qemu.KVM && len(lacking) > 0:
		return notLive("the target's CPU lacks the features %s", strings.Join(lacking, ", "))
	case b.CodeBytes != 0 && b.CodeBytes != codeBytes:
		return notLive("the target has no UEFI firmware of the same size (package ovmf)")
	}
	return nil
}
