package systemtest

import (
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// driverPackages are in the image that the tests of Ceph and of vhost-net share.
var driverPackages = []string{"ceph-common", "ceph-mon", "ceph-osd", "qemu-block-extra", "qemu-system-x86", "qemu-utils"}

// TestSystemCephDebian12 tests file systems in Ceph with the kernel's RBD driver, and their online
// growth with both mappers. The host may have neither that driver nor CAP_SYS_RESOURCE.
func TestSystemCephDebian12(t *testing.T) {
	require.Release(t)
	require.Guest(t)
	t.Parallel()
	const tested, suite = "cluster/node/storage/ceph", "bookworm"
	directory := sharedDirectory(t)
	compileTests(t, directory, tested)
	m := &machine{Machine: vmtest.Boot(t, vmtest.Options{
		Suite: suite, Packages: driverPackages,
		MemoryMiB: 3072, Change: sharing(directory, suite),
	}), t: t}
	m.run("the kernel has RBD", "uname -r && sudo modprobe rbd && test -e /sys/bus/rbd/add")
	m.run("test the mappers", mountShare+" && cp -r /mnt/tests . && sudo TIER=slow REQUIRE=root,commands,qemu,ceph tests/"+program(tested)+
		" -test.v -test.failfast '-test.run=^TestFileSystems/kernel|^TestFileSystems/FUSE/Size'")
	m.run("no mapping remains", `test -z "$(ls /sys/bus/rbd/devices; sudo losetup)"`)
}
