package e2e

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph/cephtest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// guestCounts counts for ever on its second disk, whatever errors it gets: in block 0 after its
// first boot, and in block 1 after any other.
const guestCounts = `#cloud-config
user: ciao
bootcmd:
  - block=$(head -c 1 /dev/vdb | tr -d '\000' | wc -c); (n=0; while true; do n=$((n+1)); echo $n | dd of=/dev/vdb bs=4096 seek=$block conv=notrunc 2>/dev/null; sync; sleep 0.2; done) &
`

// TestCephFailover cuts off the node of a VM with `restart: any-node`. That node still reaches
// Ceph, and its guest keeps trying to write.
func TestCephFailover(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	c := ownCeph(t)
	m := newMachine(t)
	ctx, cancel := context.WithTimeout(t.Context(), 4*commandLimit)
	defer cancel()
	m.must("setup", "--nodes", "2", "--ceph")
	blue := m.user(singlevm.OperatorName).ForTenant("blue")
	_, err := blue.CreateWorkload(ctx, api.NewWorkload("counter", cluster.Private, cluster.WorkloadSpec{
		Kind:         cluster.KindVM,
		Restart:      cluster.RestartAnyNode,
		CloudInit:    guestCounts,
		Volumes:      []cluster.VolumeSpec{{Image: singlevm.TinyImage}, {Volume: "data"}},
		Requirements: cluster.Requirements{VCPUs: cluster.VCPU, MemoryMiB: 128},
	}))
	require.NoError(t, err)
	data, err := blue.CreateVolume(ctx, api.CreateVolume{Name: "data", SizeMiB: 1})
	require.NoError(t, err)
	made, err := blue.CreateInstances(ctx, api.CreateInstances{Workload: "counter", Name: "counter"})
	require.NoError(t, err)
	counts := func() (old, moved int) {
		disk := []byte(c.RBD(t, "export", "--no-progress", cephtest.Pool+"/"+data.ID, "-"))
		old, _ = strconv.Atoi(string(bytes.TrimRight(disk[:16], "\n\x00")))
		moved, _ = strconv.Atoi(string(bytes.TrimRight(disk[4096:4096+16], "\n\x00")))
		return old, moved
	}
	first := m.active(ctx, blue, made)[0]
	machinetest.Eventually(m, "the guest counts", guestLimit, func() bool { old, _ := counts(); return old > 0 })

	number := strconv.Itoa(m.numberOf(first.Node))
	m.must("node", "partition", number)
	second := m.movedFrom(ctx, blue, first)
	last, _ := counts()
	if second.MAC != first.MAC || !slices.Equal(second.Addresses, first.Addresses) {
		t.Errorf("%+v has become %+v", first, second)
	}
	onlyTheNewGuestWrites := func() {
		t.Helper()
		_, before := counts()
		machinetest.Eventually(m, "the new guest counts", guestLimit, func() bool {
			old, moved := counts()
			if old != last {
				t.Fatalf("the old guest has counted from %d to %d after the new one started", last, old)
			}
			return moved >= before+10
		})
	}
	onlyTheNewGuestWrites()
	if n := qemusOf(first.ID); n != 2 {
		t.Fatalf("%d copies run, so the test has not shown that the old one is fenced", n)
	}

	m.must("node", "heal", number)
	machinetest.Eventually(m, "the old copy is gone", guestLimit, func() bool { return qemusOf(first.ID) == 1 })
	onlyTheNewGuestWrites()
	if now, err := blue.Instance(ctx, first.ID); err != nil || now.State != cluster.Active || now.Node != second.Node || now.Restarts != 0 {
		t.Errorf("after its old node has returned: %+v, %v", now, err)
	}
	m.cleanup()
}

// qemusOf counts the QEMU processes of an instance.
func qemusOf(id string) (n int) {
	paths, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is well formed
	for _, path := range paths {
		line, _ := os.ReadFile(path) // it may have exited
		program, arguments, _ := bytes.Cut(line, []byte{0})
		if bytes.HasSuffix(program, []byte(qemu.Binary)) && bytes.Contains(arguments, []byte(id)) {
			n++
		}
	}
	return n
}
