package e2e

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// A node boots twice without the disk of its volumes. The first time the disk returns, and the
// second time a backup replaces it.
func TestMachineAbsentDisk(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*commandLimit)
	defer cancel()
	u, files := undeleter{&shop{machine: newMachine(t), ctx: ctx, begun: time.Now()}}, t.TempDir()
	u.must("setup", "--nodes", "2")
	u.blue = u.user(singlevm.OperatorName).ForTenant("blue")
	u.operate("evacuate", u.hostname(1))
	u.apply(`workloads:
- {name: job, kind: process, command: [sleep, '9999'], stop_grace: 1ms, requirements: {vcpus: 0.1, memory_mib: 32}}
- {name: guest, kind: vm, stop_grace: 1ms, requirements: {vcpus: 1, memory_mib: 128}, volumes: [{volume: vm}]}`)
	names := []string{"db", "process", "vm"}
	for _, name := range append(names, "spare") {
		u.do("create volume --size 1MiB "+name, "")
	}
	u.do("create instance busybox --name db --volume db:/data --wait", "")
	u.do("create instance job --name process --volume process:/data --wait", "")
	u.do("create instance guest --name vm --wait", "")
	u.do("create instance busybox --name old --volume spare:/data --wait", "")
	u.write("db", "/data")
	u.write("old", "/data")
	u.do("delete instance old --wait --purge", "")
	u.do("create snapshot before --volume db --wait", "")
	u.operate("create", "repository", "local", files+"/repository", "--password-file", files+"/key", "--tenant", "blue")
	u.do("backup --wait", "")

	volumes := filepath.Join(nodeAt(2).Directory(), "volumes")
	impaired := func() bool { return strings.Contains(u.asOperator("status").out, volumes+" is not mounted") }
	bootWithoutDisk := func() {
		u.must("node", "stop", "2")
		require.NoError(t, os.Rename(volumes, volumes+"-disk"))
		u.must("node", "heal", "2")
		machinetest.Eventually(t, "the status names the disk", settleLimit, impaired)
		for _, name := range names {
			machinetest.Eventually(t, name+" waits", settleLimit, func() bool {
				i, err := u.blue.Instance(ctx, name)
				return err == nil && i.State == cluster.Starting && i.Cause == cluster.CauseDisk
			})
		}
	}
	bootWithoutDisk()
	u.start("", "backup", "--wait")(1)
	u.start("", "create", "snapshot", "--volume", "db", "--wait")(1)
	u.do("delete volume spare", "")
	require.NoError(t, errors.Join(os.Remove(volumes), os.Rename(volumes+"-disk", volumes))) // it must still be empty
	u.do("wait instance db process vm", "")
	u.has("db", "db", "/data")
	u.deleted("volumes", "spare")
	u.do("undelete volume spare", "")
	u.do("rollback volume db --to before --wait", "")
	u.has("db", "db", "/data")

	bootWithoutDisk()
	require.NoError(t, os.WriteFile(filepath.Join(volumes, ".accept"), nil, 0o600))
	for _, name := range names {
		u.do("rollback instance --to latest --discard --wait "+name, "")
	}
	u.do("wait instance db process vm", "")
	u.has("db", "db", "/data")
	u.cleanup()
}
