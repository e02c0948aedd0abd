package systemtest

import (
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestSystemWireGuardDebian12(t *testing.T) {
	require.Release(t)
	kernelWireGuard(t, "bookworm")
}
func TestSystemWireGuardDebian13(t *testing.T) {
	require.Release(t)
	kernelWireGuard(t, "trixie")
}

// kernelWireGuard runs the tests of the mesh in a guest that has only the kernel's WireGuard. The
// host's kernel may have none.
func kernelWireGuard(t *testing.T, suite string) {
	require.Guest(t)
	t.Parallel()
	const tested = "cluster/network/kernel"
	directory := sharedDirectory(t)
	compileTests(t, directory, tested)
	m := &machine{Machine: vmtest.Boot(t, vmtest.Options{
		Suite: suite, Packages: []string{"busybox-static", "dnsmasq-base", "iptables", "iputils-ping", "nftables"},
		Change: sharing(directory, suite),
	}), t: t}
	m.run("wireguard-go is absent", "uname -r && ! sudo which wireguard-go && test ! -e /sys/module/wireguard")
	m.run("test the mesh", mountShare+" && cp -r /mnt/tests . && sudo REQUIRE=root,commands tests/"+program(tested)+" -test.v -test.run=^TestMesh")
	m.run("the tests have loaded the kernel's module", "test -e /sys/module/wireguard")
}
