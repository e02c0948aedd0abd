package vm

import (
	"fmt"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph/cephtest"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/internal/require"
)

func (b bench) grown(t *testing.T, id string, v driver.Volume, mib int64, want bool) {
	t.Helper()
	if grown, err := b.GrowVolume(t.Context(), id, v.ID, mib); err != nil || grown != want {
		t.Fatalf("grow %s to %d MiB: %t, %v", v.Name, mib, grown, err)
	}
}

func TestDisksGrow(t *testing.T) {
	b := newBench(t)
	instance, cold, hot := b.instance(), volume(t, "cold"), volume(t, "hot ")
	instance.Volumes = []driver.Volume{cold}
	b.begin(t, instance)
	has := func(path string, mib int64) {
		t.Helper()
		if size, err := disk.Size(disk.Qcow2(path)); err != nil || size != mib<<20 {
			t.Fatalf("%s has %d bytes, want %d MiB: %v", path, size, mib, err)
		}
	}
	root, needs := b.carrier(instance.ID).File(diskFile), &instance.Spec.Requirements
	resize := func(to, want int64) {
		t.Helper()
		needs.DiskMiB = to
		require.NoError(t, b.Resize(t.Context(), instance.ID, *needs))
		has(root, want)
	}
	b.grown(t, instance.ID, hot, 8, false)
	b.attached(t, instance.ID, hot)
	for _, v := range []driver.Volume{cold, hot} {
		b.grown(t, instance.ID, v, 8, true)
		b.grown(t, instance.ID, v, 4, true) // a stale request does not shrink the disk
		has(v.Place.File.Path, 8)
	}
	resize(200, 200)
	resize(150, 200)

	require.NoError(t, b.Stop(t.Context(), instance.ID, 0))
	b.grown(t, instance.ID, cold, 16, false)
	resize(300, 300)
	instance.Generation, needs.DiskMiB = 2, 400
	b.begin(t, instance)
	has(root, 400)
}

func TestTinySeesItsNewSize(t *testing.T) {
	require.Slow(t)
	b := newBench(t)
	instance, data := b.instance(), volume(t, "data")
	needs := &instance.Spec.Requirements
	instance.Image, instance.Volumes, needs.MemoryMiB = tinyImage(t), []driver.Volume{data}, 128
	require.NoError(t, b.Driver.Create(t.Context(), instance, nil))
	b.begin(t, instance)
	b.awaitBoot(t, instance.ID, 1)
	needs.DiskMiB = 3000
	require.NoError(t, b.Resize(t.Context(), instance.ID, *needs))
	b.grown(t, instance.ID, data, 64, true)
	for device, mib := range map[string]int{"vda": 3000, "vdb": 64} {
		b.types(t, instance.ID, fmt.Sprintf("until grep -qx %d /sys/block/%s/size; do sleep 0.1; done; echo grown $((6 * 7))", mib<<11, device), "grown 42")
	}
	b.types(t, instance.ID, "echo starts with $(head -c 4 /dev/vdb)", "starts with data")
}

func testGrowInCeph(t *testing.T, _ cephtest.Cluster, disks *ceph.Driver) {
	b := newBench(t)
	instance, v := b.instance(), inCeph(t, disks, "data", lettered(t, "data"))
	instance.Volumes = []driver.Volume{v}
	b.begin(t, instance)
	b.grown(t, instance.ID, v, 8, true)
	require.NoError(t, disks.Grow(t.Context(), v.ID, 16)) // as another node does while the VM starts
	b.grown(t, instance.ID, v, 16, true)
	b.killedAfter(t, instance.ID, func(monitor *qemu.Monitor) error {
		var blocks []struct {
			Inserted struct {
				Node  string `json:"node-name"`
				Image struct {
					Size int64 `json:"virtual-size"`
				}
			}
		}
		err := monitor.Execute(t.Context(), "query-block", nil, &blocks)
		for _, block := range blocks {
			if block.Inserted.Node == diskID(v.ID) && block.Inserted.Image.Size == 16<<20 {
				return nil
			}
		}
		return fmt.Errorf("QEMU has %+v: %v", blocks, err)
	})
}
