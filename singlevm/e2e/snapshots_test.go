package e2e

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

const statefulImage = "ciao-test-stateful:local"

// The guest counts its boots on its root disk, beyond the image, and on its volume.
const snapshotted = `name: shop
volumes: [{name: notes, size_mib: 8}]
workloads:
- name: db
  kind: container
  image: ` + statefulImage + `
  pull: never
  command: [sleep, "100000"]
  stop_grace: 100ms
  volumes: [{volume: notes, target: /notes}]
- name: counter
  kind: vm
  image: ` + singlevm.TinyImage + `
  stop_grace: 100ms
  requirements: {vcpus: 1, memory_mib: 128, disk_mib: 256}
  volumes: [{size_mib: 8}]
  cloud_init: |
    #cloud-config
    bootcmd:
    - |
      count() {
        n=$(dd if=$1 bs=512 skip=$2 count=1 | tr -d '\000'); n=$((n + 1))
        printf $n | dd of=$1 bs=512 seek=$2 conv=notrunc,fsync; echo $n
      }
      echo "boots: $(count /dev/vda 500000) and $(count /dev/vdb 0)."
services:
- {name: db, workload: db, update: {stable: 0s}}
`

// A service's container with a VOLUME, and a VM, are rolled back and copied on a cluster of two
// nodes. Daemons are killed during the container's rollbacks.
func TestMachineSnapshots(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*commandLimit)
	defer cancel()
	u := newUnderKills(t, 7)
	u.must("node", "add")
	s := &shop{machine: u.machine, ctx: ctx, blue: u.blue}
	container := strings.TrimSpace(s.tool("docker", "create", singlevm.BusyboxImage, "true"))
	s.tool("docker", "commit", "--change", "VOLUME /state", container, statefulImage)
	s.tool("docker", "rm", container)
	manifest := filepath.Join(t.TempDir(), "shop.yaml")
	require.NoError(t, os.WriteFile(manifest, []byte(snapshotted), 0o600))
	s.ciao("apply", "-f", manifest, "--wait")
	s.rollsBackContainer(u)
	s.rollsBackMachine()

	s.ciao("delete", "service", "db", "--wait")
	s.ciao("delete", "instance", "db-copy", "vm", "vm-copy", "--wait")
	require.NoError(t, s.blue.DeleteSnapshots(ctx))
	machinetest.Eventually(s, "nothing of the copies is left", settleLimit, func() bool {
		var left []string
		for _, area := range []string{".snapshots", ".restores", ".waiting"} {
			for number := range 2 {
				found, _ := filepath.Glob(filepath.Join(nodeAt(number+1).Directory(), "volumes", area, "*"))
				left = append(left, found...)
			}
		}
		return len(left) == 0
	})
	s.tool("docker", "rmi", statefulImage)
	s.cleanup()
	s.restored("snapshots")
}

func (s *shop) rollsBackContainer(u *underKills) {
	write := func(day string) { s.ciao("exec", "db-1", "--", "sh", "-c", "echo "+day+" | tee /notes/day /state/day") }
	expect := func(instance, day string) {
		s.Helper()
		if got := s.ciao("exec", instance, "--", "cat", "/notes/day", "/state/day"); got != day+"\n"+day {
			s.Fatalf("%s has %q, want %s twice", instance, got, day)
		}
	}
	id := u.instance(s.ctx, "db-1").ID
	write("monday")
	s.ciao("create", "snapshot", "monday", "--instance", "db-1", "--wait")
	write("tuesday")
	kept := s.ciao("rollback", "instance", "db-1", "--to", "monday", "--wait", "-f", "{{.kept}}")
	expect("db-1", "monday")
	s.ciao("rollback", "instance", "db-1", "--to", kept, "--discard", "--wait")
	expect("db-1", "tuesday")
	for _, victim := range []string{"launcher", "controller", "launcher"} {
		write("wednesday")
		var r api.Restore
		var err error
		u.strike(victim, func() {
			r, err = s.blue.RollBackInstance(s.ctx, id, api.Rollback{To: "latest"})
			require.NoError(s, err)
		})
		_, err = s.blue.AwaitRestore(s.ctx, r.ID, nil)
		require.NoError(s, err)
		u.reaches(s.ctx, id, cluster.Active)
		machinetest.Eventually(s, "the node answers", settleLimit, func() bool { return s.command("exec", id, "--", "true").Run() == nil })
		expect(id, "monday")
	}
	s.ciao("create", "instance", "--from", kept, "--name", "db-copy", "--wait")
	expect("db-copy", "tuesday")
}

func (s *shop) rollsBackMachine() {
	boots := func(name, count string) {
		s.Helper()
		i, err := s.blue.Instance(s.ctx, name)
		require.NoError(s, err)
		s.guestSays(s.ctx, s.blue, i, "boots: "+count+" and "+count+".")
	}
	s.ciao("create", "instance", "counter", "--name", "vm", "--wait")
	boots("vm", "1")
	s.ciao("create", "snapshot", "once", "--instance", "vm", "--wait")
	s.ciao("create", "instance", "--from", "once", "--name", "vm-copy", "--wait")
	boots("vm-copy", "2")
	s.ciao("stop", "instance", "vm-copy", "--wait")
	s.ciao("restart", "instance", "vm")
	boots("vm", "2")
	kept := s.ciao("rollback", "instance", "vm", "--to", "once", "--wait", "-f", "{{.kept}}")
	machinetest.Eventually(s, "the guest counts its second boot again", guestLimit, func() bool {
		// The log may have both boots, or only the last.
		log := s.ciao("logs", "vm")
		return strings.Count(log, "boots: 2 and 2.") == 1+strings.Count(log, "boots: 1 and 1.")
	})
	s.ciao("rollback", "instance", "vm", "--to", kept, "--discard", "--wait")
	boots("vm", "3")
}
