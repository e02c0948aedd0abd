package e2e

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// An endless log affects only its own tenant, who can then grow its volume or delete the log.
func TestMachineTenantFillsNode(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	m := &backupStory{machine: newMachine(t), files: t.TempDir()}
	ciao := func(tenant, words string, more ...string) string {
		return m.ciao(0, tenant, append(strings.Fields(words), more...)...)
	}
	await := func(tenant, words, text string) {
		as := paths.Client(tenant)
		args := append(strings.Fields(words), "--controller", as.Controller, "--cert", as.Certificate, "--ca-cert", as.CA)
		machinetest.Eventually(t, words+" prints "+text, commandLimit, func() bool { // with any exit code
			return strings.Contains(m.run(exec.Command(m.program("ciao"), args...)).out, text)
		})
	}
	small := nodeAt(2).Directory()
	m.sparseDisk(small, "280M") // short below about 40 MiB
	m.must("setup", "--nodes", "2")
	ciao("blue", "evacuate "+ciao("blue", "list nodes --label number=1 -f {{.hostname}}"))
	for name, tenant := range map[string]string{"db": "blue", "old": "blue", "app": "green"} {
		ciao(tenant, "create volume --size 5MiB", name)
		ciao(tenant, "create instance busybox --wait --name", name, "--volume", name+":/d")
	}
	ciao("blue", "delete instance old --wait")
	ciao("blue", "delete volume old")
	ciao("green", "update volume app --size 10MiB") // the node must learn of it without a restart
	ciao("green", "exec app -- dd if=/dev/zero of=/d/log bs=1M count=190 conv=fsync")
	await("green", "status", "volume app (191 MiB)")
	await("blue", "status", "filling up")
	await(singlevm.OperatorName, "status", "% volumes")
	await("green", "list volumes", "191 MiB")

	// The rest goes to a deleted file, as after a careless rotation of the log.
	m.ciao(anyFailure, "green", "exec", "app", "--", "sh", "-c", "exec >/d/open; rm /d/open; while head -c 1048576 /dev/zero; do sleep 1; done")
	await("green", "status", "its size is 10 MiB")
	ciao("blue", "exec db -- dd if=/dev/zero of=/d/rows bs=1M count=4")
	ciao("blue", "undelete volume old")

	ciao("green", "start instance app --wait")
	ciao("green", "exec app -- sh -c", "rm /d/log && head -c 20000000 /dev/zero >/in-layer")
	await("green", "status", "Nothing needs attention")
	machinetest.Eventually(t, "the layer is measured", commandLimit, func() bool {
		app, err := m.user("green").Instance(t.Context(), "app")
		return err == nil && app.DiskMiBUsed >= 20
	})
	m.must("cleanup")
	disk(small).detach(m.machine)
	m.cleanup()
}
