package qemu

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
)

// Host is what a QEMU can offer a guest.
type Host struct {
	Major       int  `json:"major"` // of QEMU's version
	Minor       int  `json:"minor"`
	Accelerator Kind `json:"accelerator"`
	// the vendor, family and model of the best CPU, and its features in order
	CPU      string   `json:"cpu"`
	Features []string `json:"features"`

	Vendor  string   `json:"-"` // of an x86 CPU
	Lacking []string `json:"-"` // features that QEMU knows, and the CPU does not have
	Types   []string `json:"-"` // of machines
}

// Hardware is what a running guest depends on. The target of its migration must have the same.
type Hardware struct {
	Host
	Type      string         `json:"type"` // exact; see [Monitor.MachineType]
	Padded    bool           `json:"padded"`
	DiskPorts int            `json:"disk_ports"`
	Ports     map[string]int `json:"ports"`      // of removable disks, by their IDs
	Devices   []string       `json:"devices"`    // on the root bus: addresses and PCI ids, in order
	CodeBytes int64          `json:"code_bytes"` // of the UEFI firmware; 0 without it

	Processor    *Processor `json:"processor,omitempty"`
	NoQueueReset bool       `json:"no_queue_reset,omitempty"` // of the first [NIC]
}

// paddingKiB is the unit to which QEMU rounds the size of memory.
const paddingKiB = 8

// LosesWrites reports whether the guest must be paused for its whole migration. Under emulation,
// QEMU before 9.0 misses writes to memory whose size is a multiple of 64 pages ("physmem: Fix
// migration dirty bitmap coherency with TCG memory access").
func (h Hardware) LosesWrites() bool { return h.Accelerator != KVM && h.Major < 9 && !h.Padded }

// Host describes this QEMU and its machine's CPU.
func (m *Monitor) Host(ctx context.Context) (Host, error) {
	host := Host{Major: m.Version.QEMU.Major, Minor: m.Version.QEMU.Minor, Accelerator: TCG}
	var kvm struct{ Enabled bool }
	if err := m.Execute(ctx, "query-kvm", nil, &kvm); err != nil {
		return host, err
	}
	if kvm.Enabled {
		host.Accelerator = KVM
	}
	var types []struct{ Name string }
	if err := m.Execute(ctx, "query-machines", nil, &types); err != nil {
		return host, err
	}
	for _, one := range types {
		host.Types = append(host.Types, one.Name)
	}
	// On KVM the model max is the same as host.
	cpu, err := m.expand(ctx, "max")
	host.Features, host.Lacking = cpu.features(true), cpu.features(false)
	if vendor, x86 := cpu["vendor"].(string); x86 {
		host.Vendor, host.CPU = vendor, fmt.Sprintf("%s family %v model %v", vendor, cpu["family"], cpu["model"])
	} else if id, err := os.ReadFile(armIdentity); err == nil {
		host.CPU = "MIDR " + strings.TrimSpace(string(id))
	}
	return host, err
}

// armIdentity has the implementer, part and revision of an arm64 CPU, which QEMU does not report.
const armIdentity = "/sys/devices/system/cpu/cpu0/regs/identification/midr_el1"

// AtLeast reports whether QEMU has that version or a newer one.
func (h Host) AtLeast(major, minor int) bool {
	return h.Major > major || h.Major == major && h.Minor >= minor
}

// Hardware describes the running machine.
func (m *Monitor) Hardware(ctx context.Context) (h Hardware, err error) {
	return m.HardwareWith(ctx, nil)
}

// HardwareWith is [Monitor.Hardware] with the processor of an earlier result from the same QEMU
// process, or nil. Reading the processor takes one command for each of its features.
func (m *Monitor) HardwareWith(ctx context.Context, known *Processor) (h Hardware, err error) {
	if h.Host, err = m.Host(ctx); err != nil {
		return h, err
	}
	if h.Processor = known; known == nil {
		processor, err := m.Processor(ctx, h.Host)
		if err != nil {
			return h, err
		}
		h.Processor = &processor
	}
	if h.NoQueueReset, err = m.noQueueReset(ctx); err != nil {
		return h, err
	}
	if h.Type, err = m.MachineType(ctx); err != nil {
		return h, err
	}
	if h.Devices, err = m.RootDevices(ctx); err != nil {
		return h, err
	}
	var memory struct {
		Bytes int64 `json:"base-memory"`
	}
	if err := m.Execute(ctx, "query-memory-size-summary", nil, &memory); err != nil {
		return h, err
	}
	sizes, err := m.sizes(ctx)
	if err != nil {
		return h, err
	}
	h.Padded, h.CodeBytes = memory.Bytes%(1<<20) != 0, sizes[codeNode]
	present, err := m.devices(ctx)
	if err != nil {
		return h, err
	}
	plugged, err := m.plugged(ctx, present)
	for h.Ports = map[string]int{}; present[diskPort(h.DiskPorts)]; h.DiskPorts++ {
		if id := plugged[diskPort(h.DiskPorts)]; id != "" {
			h.Ports[id] = h.DiskPorts
		}
	}
	return h, err
}

func (m *Monitor) noQueueReset(ctx context.Context) (bool, error) {
	const anonymous = peripherals + "-anon"
	var devices []struct{ Name, Type string }
	err := m.Execute(ctx, "qom-list", map[string]any{"path": anonymous}, &devices)
	for _, d := range devices {
		if d.Type == "child<virtio-net-pci>" {
			nic, err := m.properties(ctx, anonymous+"/"+d.Name, []string{"queue_reset"})
			return nic["queue_reset"] == "false", err
		}
	}
	return false, err
}

// RootDevices returns [Hardware.Devices].
func (m *Monitor) RootDevices(ctx context.Context) (list []string, err error) {
	var buses []struct {
		Devices []struct {
			Slot, Function int
			ID             struct{ Vendor, Device int }
		}
	}
	err = m.Execute(ctx, "query-pci", nil, &buses)
	for _, bus := range buses {
		for _, d := range bus.Devices {
			list = append(list, fmt.Sprintf("%02x.%d %04x:%04x", d.Slot, d.Function, d.ID.Vendor, d.ID.Device))
		}
	}
	slices.Sort(list)
	return list, err
}
