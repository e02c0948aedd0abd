package vm

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph/cephtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestVolumesInCeph runs everything on one Ceph cluster, which takes seconds to make.
func TestVolumesInCeph(t *testing.T) {
	require.Slow(t)
	c := cephtest.Start(t)
	disks, err := ceph.Open(ceph.Config{Pool: cephtest.Pool, Configuration: c.Configuration, User: cephtest.User, Keyring: c.Keyring})
	require.NoError(t, err)
	for name, test := range map[string]func(*testing.T, cephtest.Cluster, *ceph.Driver){
		"Boot": testBootFromCeph, "Attach": testAttachOfCeph, "Copy": testCopyWithCeph, "Grow": testGrowInCeph, "Migration": testMigrationInCeph,
	} {
		t.Run(name, func(t *testing.T) { test(t, c, disks) })
	}
}

// inCeph makes a volume in Ceph that begins as an image in a file.
func inCeph(t *testing.T, disks *ceph.Driver, name, image string) driver.Volume {
	t.Helper()
	v := driver.Volume{ID: uuid.NewString(), Name: name}
	err := disks.Create(t.Context(), storage.Volume{ID: v.ID, Content: cluster.ContentDisk, SizeMiB: 2},
		storage.Origin{Image: &storage.Image{Path: image, Format: cluster.FormatRaw}})
	if err == nil {
		v.Place, err = disks.Find(t.Context(), v.ID)
	}
	require.NoError(t, err)
	return v
}

// lettered is an image that begins with a word.
func lettered(t *testing.T, word string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "data.raw")
	require.NoError(t, os.WriteFile(path, append([]byte(word), make([]byte, 1<<20-len(word))...), 0o600))
	return path
}

// testBootFromCeph: a guest boots from a volume in Ceph, reads and writes another one, and nobody
// sees the key.
func testBootFromCeph(t *testing.T, c cephtest.Cluster, disks *ceph.Driver) {
	b := newBench(t)
	boot := filepath.Join(t.TempDir(), "boot.raw")
	vmtest.DiskSector(t, boot)
	instance := b.instance()
	instance.Spec.Image = ""
	instance.Volumes = []driver.Volume{inCeph(t, disks, "boot", boot), inCeph(t, disks, "data", lettered(t, "mine"))}
	t.Cleanup(func() {
		if err := b.Delete(context.Background(), instance.ID); err != nil {
			t.Error(err)
		}
	})
	require.NoError(t, b.Create(t.Context(), instance, nil))
	for range 2 {
		b.runs(t, instance, "mineW\n")
	}
	written := filepath.Join(t.TempDir(), "written")
	c.RBD(t, "export", "--no-progress", cephtest.Pool+"/"+instance.Volumes[1].ID, written)
	if read, err := os.ReadFile(written); err != nil || string(read[512:516]) != "mine" {
		t.Errorf("the guest wrote %.516q, %v", read, err)
	}
}

// testAttachOfCeph: a running machine is given a disk in Ceph and has that taken from it; neither
// QEMU nor Ceph keeps anything of it.
func testAttachOfCeph(t *testing.T, c cephtest.Cluster, disks *ceph.Driver) {
	b := newBench(t)
	cold, hot := inCeph(t, disks, "cold", lettered(t, "cold")), inCeph(t, disks, "hot", lettered(t, "hot "))
	instance := b.instance()
	instance.Volumes = []driver.Volume{cold}
	b.begin(t, instance)
	_, _, files := b.blocks(t, instance.ID)

	missing := hot
	missing.ID, missing.Place.RBD.Image = uuid.NewString(), "missing"
	if err := b.Attach(t.Context(), instance.ID, missing); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("what is not in Ceph: %v, want a conflict", err)
	}
	b.has(t, "refused", instance.ID, cold)
	b.wantKeys(t, instance.ID, cold)
	b.killedAfter(t, instance.ID, func(monitor *qemu.Monitor) error { // a key without a disk
		return monitor.Execute(t.Context(), "object-add", map[string]any{"qom-type": "secret", "id": diskID(hot.ID) + "-key", "data": "none"}, nil)
	})
	for _, before := range []bool{false, true} { // again, it changes nothing
		if has, err := b.Attached(t.Context(), instance.ID, hot.ID); has != before || err != nil {
			t.Errorf("it has the volume: %t, %v, want %t", has, err, before)
		}
		b.attached(t, instance.ID, hot)
		b.has(t, "attached", instance.ID, cold, hot)
	}
	b.wantKeys(t, instance.ID, cold)
	if _, _, now := b.blocks(t, instance.ID); now != files {
		t.Errorf("QEMU has %d files, had %d", now, files)
	}
	patient := b.TimeScale
	b.TimeScale = 0.1 // with a guest that does not let go by itself
	for _, v := range []driver.Volume{cold, hot} {
		if err := b.Detach(t.Context(), instance.ID, v.ID); !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("detach: %v, want a conflict: the guest knows nothing of it", err)
		}
	}
	b.has(t, "held", instance.ID, cold, hot)
	b.TimeScale = patient
	// it has let go with its next boot
	b.killedAfter(t, instance.ID, func(monitor *qemu.Monitor) error {
		return monitor.Execute(t.Context(), "system_reset", nil, nil)
	})
	for _, v := range []driver.Volume{cold, hot} {
		if err := b.Detach(t.Context(), instance.ID, v.ID); err != nil {
			t.Error(err)
		}
		if watched := c.RBD(t, "status", cephtest.Pool+"/"+v.ID); !strings.Contains(watched, "Watchers: none") {
			t.Errorf("%s is open: %s", v.Name, watched)
		}
	}
	b.has(t, "detached", instance.ID)
	b.wantKeys(t, instance.ID)
}

// testCopyWithCeph checks that a local root disk and a volume in Ceph are copied at one instant.
func testCopyWithCeph(t *testing.T, _ cephtest.Cluster, disks *ceph.Driver) {
	v := driver.Volume{ID: uuid.NewString()}
	require.NoError(t, disks.Create(t.Context(), storage.Volume{ID: v.ID, Content: cluster.ContentDisk, SizeMiB: countedBytes >> 20}, storage.Origin{}))
	place, err := disks.Find(t.Context(), v.ID)
	require.NoError(t, err)
	v.Place = place
	c := newCounter(t, t.TempDir(), func(instance *driver.Instance) { instance.Volumes = []driver.Volume{v} })
	for last, changes, tries := 0, 0, 0; changes < 3; tries++ {
		clones, err := disks.Clone(t.Context(), uuid.NewString(), []string{v.ID}, func(instant func(context.Context) error) error {
			_, err := c.CopyDisks(t.Context(), c.instance.ID, driver.DiskCopies{Disks: c.copies.Disks[:1], Paused: instant})
			return err
		})
		require.NoError(t, err)
		var raw bytes.Buffer
		require.NoError(t, disks.Export(t.Context(), clones[0].Place.RBD.Image, &raw))
		if now := count(t, exported(t, c.copies.Disks[0].To), raw.Bytes()); now > last {
			last, changes = now, changes+1
		} else if tries > 30 {
			t.Fatalf("the guest does not count beyond %d", last)
		}
	}
}

// wantKeys wants QEMU to keep the keys of these volumes.
func (b bench) wantKeys(t *testing.T, id string, volumes ...driver.Volume) {
	t.Helper()
	var want, got []string
	for _, v := range volumes {
		want = append(want, diskID(v.ID)+"-key")
	}
	b.killedAfter(t, id, func(monitor *qemu.Monitor) error {
		var listed []struct{ Name string }
		err := monitor.Execute(t.Context(), "qom-list", map[string]any{"path": "/objects"}, &listed)
		for _, one := range listed {
			if strings.HasPrefix(one.Name, "volume-") {
				got = append(got, one.Name)
			}
		}
		return err
	})
	if !slices.Equal(got, want) {
		t.Errorf("QEMU has the keys %v, want %v", got, want)
	}
}

// TestKeysAreNotOnTheCommandLine: whoever lists processes sees the command line.
func TestKeysAreNotOnTheCommandLine(t *testing.T) {
	b := newBench(t)
	instance := b.instance()
	place := storage.Place{RBD: storage.RBD{Configuration: "/nowhere/ceph.conf", Pool: "p", Image: "i", User: "u", Key: "c2VjcmV0"}}
	instance.Volumes = []driver.Volume{{ID: uuid.NewString(), Name: "far", Place: place}}
	t.Cleanup(func() { b.Delete(context.Background(), instance.ID) })
	require.NoError(t, b.Create(t.Context(), instance, nil))
	var h handed
	defer h.close()
	described, err := b.carrier(instance.ID).describe()
	require.NoError(t, err)
	accelerator, err := b.choose(t.Context())
	require.NoError(t, err)
	machine, err := b.carrier(instance.ID).open(described, accelerator, nil, &h)
	require.NoError(t, err)
	line, err := b.carrier(instance.ID).command(machine, nil)
	require.NoError(t, err)
	if all := strings.Join(line, " "); strings.Contains(all, "c2VjcmV0") || !strings.Contains(all, `"image":"i"`) {
		t.Errorf("the command line is %s", all)
	}
	// Where Ceph cannot be reached, QEMU says so.
	if err := b.Start(t.Context(), instance.ID); err == nil {
		t.Error("it started without its volume")
	} else {
		t.Log(err)
	}
}
