package supervisor

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// Machine returns the QEMU machine of a record. sockets is the directory for its sockets.
func Machine(r *state.Record, l state.Layout, accelerator qemu.Accelerator, sockets string) (qemu.Machine, error) {
	vm := r.Spec.VM
	accelerator.Arch = vm.Architecture() // older saved states lack it
	m := qemu.Machine{
		Name: r.Name, UUID: r.UUID, Accelerator: accelerator, VCPUs: vm.CPUs, MemoryMiB: vm.MemMiB,
		Boot:  qemu.Boot{Kernel: l.Image(r).Kernel, Initrd: l.Image(r).Initrd, Append: r.Image.Append},
		Disks: []qemu.Disk{{Path: l.File(r.Name, state.DiskFile), Format: "qcow2"}},
		Seed:  l.File(r.Name, state.SeedFile),
		Channels: []qemu.Channel{
			{Name: guest.ProgressPort, Socket: filepath.Join(sockets, state.ProgressSocket)},
			{Name: guestos.Port, ID: guestdChannel, Socket: filepath.Join(sockets, state.GuestdSocket)},
		},
		Console:  qemu.Console{Log: l.ConsoleLog(r.Name)},
		Monitors: []string{filepath.Join(sockets, state.SuperviseSocket), filepath.Join(sockets, state.CommandSocket), filepath.Join(sockets, state.StatusSocket)},
		// QEMU stays to report how the guest ended. The supervisor or the next command quits it.
		NoShutdown: true,
		PanicExit:  true,
		FreePages:  true,
		DiskPorts:  r.SharePorts,
		ShareLinks: sockets,
	}
	files, err := guest.ShellFiles()
	if err != nil {
		return m, err
	}
	m.Credentials = map[string]string{"tmpfiles.extra": files}
	if m.Boot.Kernel != "" {
		m.Boot.Append += " " + guest.RebootAfterPanic
		if r.MachineID != "" {
			m.Boot.Append += " systemd.machine_id=" + r.MachineID
		}
	}
	if r.Spec.BIOS != "" {
		m.Boot.Firmware = l.File(r.Name, state.BIOSFile)
	} else if a := r.Arch(); !a.PC && m.Boot.Kernel == "" {
		if int64(vm.MemMiB) < a.MinMemoryMiB {
			return m, &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: fmt.Sprintf("the UEFI firmware for %s needs %d MiB of memory: use a larger --mem or vm.mem_mib", a.Name, a.MinMemoryMiB)}
		}
		// Without a file for its variables, snapshots and clones need only the disk.
		firmware, found := a.FindUEFI()
		if !found {
			return m, &ccloudvm.Error{Class: ccloudvm.ErrHost, Text: fmt.Sprintf(
				"the UEFI firmware for %s is not installed: run `%s`, or install Debian's package %s", a.Name, a.Setup(), a.UEFIPackage.Apt)}
		}
		m.Boot.Firmware = firmware.Code
	}
	for _, d := range vm.Drives {
		disk, err := drive(d)
		if err != nil {
			return m, err
		}
		m.Disks = append(m.Disks, disk)
	}
	for _, s := range r.Shares {
		if s.Backend != ccloudvm.BackendSync {
			m.Shares = append(m.Shares, DeviceOf(s))
		}
	}
	if served := len(m.Shares) - len(WithoutVirtiofs(m.Shares)); served > 0 {
		// The spare port lets a worktree, which also mounts its repository, use a clone's snapshot.
		m.MemoryFD, m.DiskPorts = firstExtraFD, m.DiskPorts+max(2, served)
	}
	if vm.QEMUPort != 0 {
		m.Console.Debug = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(vm.QEMUPort))
	}
	m.NICs = append([]qemu.NIC{{MAC: r.MAC, User: network(r)}}, nics(l, r, sockets)...)
	if vm.Egress.Restricted() {
		m.NICs[0] = sandboxNIC(r, sockets)
	}
	return m, nil
}

func network(r *state.Record) *qemu.UserNet {
	return &qemu.UserNet{Hostname: r.Name, SearchDomains: r.SearchDomains, Forwards: state.Forwards(r.Address, r.Spec.VM.Ports)}
}

// CheckDrives refuses drives that cannot be attached.
func CheckDrives(drives []ccloudvm.Drive) error {
	for _, d := range drives {
		if _, err := drive(d); err != nil {
			return err
		}
		if _, err := os.Stat(d.Path); err != nil {
			return &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Cause: err, Text: "cannot attach the drive: " + err.Error()}
		}
	}
	return nil
}

// drive parses the options of QEMU's -drive that apply to an additional disk.
func drive(d ccloudvm.Drive) (qemu.Disk, error) {
	disk := qemu.Disk{Path: d.Path, Format: d.Format}
	if d.Format != "raw" && d.Format != "qcow2" {
		return disk, &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: fmt.Sprintf("drive %s: the format %s is not supported; use raw or qcow2", d.Path, d.Format)}
	}
	for option := range strings.SplitSeq(d.Options, ",") {
		key, value, _ := strings.Cut(strings.TrimSpace(option), "=")
		switch key {
		case "":
		case "readonly", "read-only":
			disk.ReadOnly = value == "" || value == "on"
		case "cache":
			disk.Volatile = value == "unsafe"
		case "serial":
			disk.Serial = value
		case "if", "media", "aio", "discard": // ignored: every disk is virtio with fixed settings
		default:
			return disk, &ccloudvm.Error{Class: ccloudvm.ErrInvalid,
				Text: fmt.Sprintf("drive %s: the option %s is not supported; use readonly=on, cache=unsafe or serial=TEXT", d.Path, key)}
		}
	}
	return disk, nil
}

// DeviceOf returns the device of a share.
func DeviceOf(s ccloudvm.Share) qemu.Share {
	device := qemu.Share{Tag: s.Tag, Path: s.Path, Security: s.SecurityModel, ReadOnly: s.ReadOnly}
	if state.IsVirtiofs(s) {
		device.VirtiofsFD = firstExtraFD // startMachine sets the real number
	}
	return device
}

// WithoutVirtiofs returns the devices that a RAM snapshot contains. It has no virtiofs device,
// because a new daemon would not know the files that the guest has looked up (ADR 125).
func WithoutVirtiofs(devices []qemu.Share) []qemu.Share {
	return slices.DeleteFunc(slices.Clone(devices), func(s qemu.Share) bool { return s.VirtiofsFD != 0 })
}
