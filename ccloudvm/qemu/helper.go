package qemu

import "strconv"

// Helper describes a QEMU without a guest. It mirrors or serves disks, and answers [Monitor.Host].
type Helper struct {
	Accelerator Kind
	// Disks need an ID. Read-only ones are not locked against writers.
	Disks     []Disk
	FDs       []int // as in [Machine]
	MonitorFD int   // a connected socket, for [Connect]
}

// Args returns the arguments for the host's QEMU, without the program's name.
func (h Helper) Args() []string {
	accel := "tcg,tb-size=16"
	if h.Accelerator == KVM {
		accel = "kvm"
	}
	var a args
	a.add("-machine", "none", "-accel", accel, "-nodefaults", "-no-user-config", "-display", "none", "-sandbox", sandbox,
		"-chardev", "socket,id=qmp0,fd="+strconv.Itoa(h.MonitorFD), "-qmp", "chardev:qmp0")
	a.files(h.FDs)
	for _, d := range h.Disks {
		node := d.node(d.ID)
		if d.ReadOnly {
			node["force-share"] = true
		}
		a.blockdev(node)
	}
	return a.list
}
