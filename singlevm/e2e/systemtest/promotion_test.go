package systemtest

import (
	"fmt"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestSystemPromotionDebian13 adds two controllers, and stops the first for a while. Each promotion
// runs in the unit of a launcher that it restarts.
func TestSystemPromotionDebian13(t *testing.T) {
	require.Release(t)
	require.Guest(t)
	t.Parallel()
	m := &machine{Machine: vmtest.Boot(t, vmtest.Options{
		Suite: "trixie", Packages: installedPackages("trixie"), MemoryMiB: 3500,
		Change: sharing(checkout(t), "trixie"),
	}), t: t, state: asBlue + "sudo bin/singlevm status; ciao list controllers; top -bcn2 -w 150 | grep -A15 PID"}
	setup := "cd ciao && sudo bin/singlevm setup --ingress"
	if m.Description.Accelerator.Kind != qemu.KVM {
		setup += " --time-scale 15" // three machines' daemons share one emulated CPU
	}
	voters := func(up int) string {
		return asBlue + patiently(fmt.Sprint(`ciao list controllers -f '{{.role}} {{.up}}' | grep -cx 'voter true' | grep -x `, up))
	}
	m.run("clone the sources", clone)
	m.run("set up one controller", setup)
	m.ciao("create service shop --workload web --host shop.localhost --wait")
	m.run("promote two nodes", setup+" --controllers 3")
	m.try("their units start at boot", "ls /etc/systemd/system/multi-user.target.wants | grep -cE '^ciao-singlevm-(controller|scheduler)' | grep -x 6")
	m.run("three controllers vote", voters(3))
	m.run("stop the first controller", "sudo systemctl stop ciao-singlevm-controller")
	m.run("another controller leads, and notices that", voters(2))
	m.try("the service answers", asBlue+patiently("ciao exec shop-1 -- true && "+routeServes("shop.localhost", "shop")))
	m.run("the first controller returns", "sudo systemctl start ciao-singlevm-controller && "+voters(3))
	m.run("cleanup removes all units", "cd ciao && sudo bin/singlevm cleanup && ! ls -R /etc/systemd/system | grep ciao-")
}
