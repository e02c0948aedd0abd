package systemtest

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestSystemVhostNet runs the VM driver's test of vhost-net on Debian's kernel, with nested KVM.
func TestSystemVhostNet(t *testing.T) {
	require.Slow(t)
	require.Guest(t)
	const suite, driver = "bookworm", "cluster/node/driver/vm"
	directory := sharedDirectory(t)
	tiny(t, directory)
	compileTests(t, directory, driver)
	m := &machine{Machine: vmtest.Boot(t, vmtest.Options{
		Suite: suite, Packages: driverPackages, MemoryMiB: 1500, Change: sharing(directory, suite),
	}), t: t}
	m.run("copy the test", mountShare+" && cp /mnt/tests/"+program(driver)+" test && "+provide)
	if said := m.run("run the test", "sudo TIER=slow ./test -test.v -test.run='^TestVhostNet$'"); !strings.Contains(said, "--- PASS") {
		t.Error("the test was skipped")
	}
}
