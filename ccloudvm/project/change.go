package project

import (
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm"
)

// merge applies an edit of the file, from old to wanted, to the machine that exists. Whatever the
// edit does not touch stays, and so does a port, mount or drive that the user put in its place.
func merge(old, wanted, vm ccloudvm.VM) ccloudvm.VM {
	follow := func(value *int, old, wanted int) {
		if old != wanted {
			*value = wanted
		}
	}
	follow(&vm.CPUs, old.CPUs, wanted.CPUs)
	follow(&vm.MemMiB, old.MemMiB, wanted.MemMiB)
	follow(&vm.QEMUPort, old.QEMUPort, wanted.QEMUPort)
	vm.DiskGiB = max(vm.DiskGiB, wanted.DiskGiB)
	if old.ForwardsAutomatically() != wanted.ForwardsAutomatically() {
		vm.AutoPorts = wanted.AutoPorts
	}
	vm.Ports = mergeList(asChosen(old.Ports, old, vm), asChosen(wanted.Ports, old, vm), vm.Ports, func(a, b ccloudvm.Port) bool {
		return a.Host == b.Host && a.Protocol == b.Protocol && a.HostIP == b.HostIP
	})
	vm.Mounts = mergeList(old.Mounts, wanted.Mounts, vm.Mounts, func(a, b ccloudvm.Mount) bool { return a.Tag == b.Tag || a.InGuest() == b.InGuest() })
	vm.Drives = mergeList(old.Drives, wanted.Drives, vm.Drives, func(a, b ccloudvm.Drive) bool { return a.Path == b.Path })
	vm.Networks = mergeList(old.Networks, wanted.Networks, vm.Networks, func(a, b string) bool { return a == b })
	return vm
}

// asChosen returns a copy of ports in which each unchanged next_free forward has the host port that
// was allocated to the VM.
func asChosen(ports []ccloudvm.Port, old, vm ccloudvm.VM) []ccloudvm.Port {
	ports = slices.Clone(ports)
	for i, p := range ports {
		if !p.NextFree || !slices.Contains(old.Ports, p) {
			continue
		}
		for _, has := range except(vm.Ports, ports[:i]) {
			if p.Host = has.Host; p == has {
				ports[i] = has
				break
			}
		}
	}
	return ports
}

func mergeList[T comparable](old, wanted, has []T, collide func(a, b T) bool) []T {
	has = except(has, except(old, wanted))
	for _, item := range wanted {
		if !slices.ContainsFunc(has, func(other T) bool { return collide(item, other) }) {
			has = append(has, item)
		}
	}
	return has
}

// fromFile returns wanted without the items that the user had added before the file did, so that a
// later edit of the file does not remove them.
func fromFile(old, wanted, vm ccloudvm.VM) ccloudvm.VM {
	wanted.Ports = except(wanted.Ports, except(vm.Ports, asChosen(old.Ports, old, vm)))
	wanted.Mounts = except(wanted.Mounts, except(vm.Mounts, old.Mounts))
	wanted.Drives = except(wanted.Drives, except(vm.Drives, old.Drives))
	wanted.Networks = except(wanted.Networks, except(vm.Networks, old.Networks))
	return wanted
}

// needsRestart reports whether a running machine must stop for a change. QEMU keeps serving a
// mount that it was started with, so only a restart stops root in the guest from accessing it.
func needsRestart(from, to ccloudvm.VM) bool {
	return from.CPUs != to.CPUs || from.MemMiB != to.MemMiB || from.QEMUPort != to.QEMUPort || from.Egress.Restricted() != to.Egress.Restricted() ||
		!slices.Equal(from.Drives, to.Drives) || !slices.Equal(from.Networks, to.Networks) || len(except(from.Mounts, to.Mounts)) > 0
}

// inPlace are the keys whose changes can be applied to an existing VM, or do not affect it.
var inPlace = []string{
	"workload", "base_image_name", "cache_ignore", "packages", "tools", "per_boot", "per_fork", "vm.mem_mib", "vm.cpus", "vm.disk_gib",
	"vm.auto_ports", "vm.ports", "vm.mounts", "vm.drives", "vm.networks", "vm.qemuport", "vm.egress",
}

// needsNewVM names the differences that cannot be applied to an existing VM.
func needsNewVM(has, wanted ccloudvm.Spec) (keys []string) {
	a, b := flatten(has), flatten(wanted)
	for _, key := range except(distinct(slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))), inPlace) {
		if a[key] != b[key] {
			keys = append(keys, key)
		}
	}
	return keys
}
