package vm

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/drivertest"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/internal/require"
)

// counter is a running guest that numbers its writes across its root disk and a volume.
type counter struct {
	bench
	instance driver.Instance
	copies   driver.DiskCopies
	files    int // QEMU's open files before the first copy
}

const (
	countedBytes = 17 << 20
	ballastBytes = 24 << 20 // extra data in the volume, so that a mirror takes a while
)

// newCounter puts the machine, its volume and the copies into a directory.
func newCounter(t *testing.T, directory string, change func(*driver.Instance)) counter {
	t.Helper()
	c := counter{bench: newBench(t).reopen(t, directory)}
	vmtest.CountingSector(t, filepath.Join(c.images, "counts.raw"))
	data := disk.Qcow2(filepath.Join(directory, "volume"))
	content := append(make([]byte, countedBytes), bytes.Repeat([]byte{1}, ballastBytes)...)
	require.NoError(t, disk.Import(t.Context(), bytes.NewReader(content), int64(len(content)), data.Path))
	c.instance = c.bench.instance()
	c.instance.Spec.Image, c.instance.Spec.Requirements.DiskMiB = "counts", countedBytes>>20
	c.instance.Volumes = []driver.Volume{{ID: uuid.NewString(), Place: storage.Place{File: data}}}
	if change != nil {
		change(&c.instance)
	}
	c.begin(t, c.instance)
	c.copies.Disks = append(c.own(t, c.instance.ID, directory),
		driver.DiskCopy{Role: cluster.PartVolume, Volume: c.instance.Volumes[0].ID, From: data, To: filepath.Join(directory, "copy")})
	_, _, c.files = c.blocks(t, c.instance.ID)
	return c
}

// own requests copies of all of a machine's own data.
func (b bench) own(t *testing.T, id, directory string) (copies []driver.DiskCopy) {
	t.Helper()
	own, err := b.OwnData(t.Context(), id)
	require.NoError(t, err)
	for _, data := range own {
		copies = append(copies, driver.DiskCopy{Role: data.Role, From: data.Place.File, To: filepath.Join(directory, string(data.Role))})
	}
	return copies
}

func exported(t *testing.T, path string) []byte {
	t.Helper()
	var raw bytes.Buffer
	require.NoError(t, disk.Export(t.Context(), disk.Qcow2(path), &raw))
	return raw.Bytes()
}

// count checks that two disks have exactly the guest's writes up to some moment, and returns the
// last number.
func count(t *testing.T, root, volume []byte) int {
	t.Helper()
	var last [2]int
	for i, raw := range [][]byte{root, volume} {
		var slots []int
		for slot := range vmtest.CountingSlots {
			slots = append(slots, int(binary.LittleEndian.Uint32(raw[(vmtest.CountingStart+slot*vmtest.CountingStride)*512:])))
		}
		last[i] = slices.Max(slots)
		for n := last[i]; n > max(0, last[i]-len(slots)); n-- {
			if got := slots[n%len(slots)]; got != n {
				t.Fatalf("disk %d has write %d, but %d in place of %d", i, last[i], got, n)
			}
		}
	}
	if ahead := last[0] - last[1]; ahead != 0 && ahead != 1 {
		t.Fatalf("the disks are from different moments: their last writes are %v", last)
	}
	if root[510] != 0x55 {
		t.Fatal("the root disk lacks its image")
	}
	return last[0]
}

// copied checks the copies, and returns their last number.
func (c counter) copied(t *testing.T) int {
	t.Helper()
	root, volume := exported(t, c.copies.Disks[0].To), exported(t, c.copies.Disks[1].To)
	if bytes.Count(volume[countedBytes:], []byte{1}) != ballastBytes {
		t.Fatal("the volume lacks its earlier data")
	}
	return count(t, root, volume)
}

// advances makes copies until one has a later write.
func (c counter) advances(t *testing.T, since int) int {
	t.Helper()
	for deadline := time.Now().Add(drivertest.Patience); time.Now().Before(deadline); {
		_, err := c.CopyDisks(t.Context(), c.instance.ID, c.copies)
		require.NoError(t, err)
		c.untouched(t)
		if now := c.copied(t); now > since {
			return now
		}
	}
	t.Fatalf("the guest does not count beyond %d", since)
	return 0
}

// untouched checks that the guest runs, and that no copy has left anything in QEMU.
func (c counter) untouched(t *testing.T) {
	t.Helper()
	require.NoError(t, c.carrier(c.instance.ID).talk(t.Context(), func(monitor *qemu.Monitor) error {
		mirrors, err1 := monitor.Mirrors(t.Context())
		nodes, err2 := monitor.Nodes(t.Context())
		if len(mirrors) > 0 || slices.ContainsFunc(nodes, func(name string) bool { return strings.HasPrefix(name, "to-") }) {
			t.Errorf("QEMU has the mirrors %v and the nodes %v", mirrors, nodes)
		}
		return errors.Join(err1, err2, expect(t.Context(), monitor, qemu.Running))
	}))
	if _, _, files := c.blocks(t, c.instance.ID); files > c.files {
		t.Errorf("QEMU has %d files, had %d", files, c.files)
	}
}

func testPrefixes(t *testing.T, directory string, mirrors bool) {
	c := newCounter(t, directory, nil)
	mirrored := false
	c.copies.Report = func(p cluster.CopyProgress) { mirrored = mirrored || p.Total > 0 }
	last := 0
	for range 4 {
		last = c.advances(t, last)
	}
	if mirrored != mirrors {
		t.Errorf("the disks were mirrored: %t", mirrored)
	}
	slowed := copier{driver: c.Driver, carrier: c.carrier(c.instance.ID), DiskCopies: c.copies, blocking: true}
	require.NoError(t, slowed.run(t.Context()))
	c.untouched(t)
	last = c.copied(t)

	require.NoError(t, c.Stop(t.Context(), c.instance.ID, 0))
	pause, err := c.CopyDisks(t.Context(), c.instance.ID, c.copies)
	require.NoError(t, err)
	if now := c.copied(t); now < last || pause != 0 {
		t.Errorf("the stopped machine has write %d after %d, and paused for %s", now, last, pause)
	}
	if left, _ := filepath.Glob(filepath.Join(directory, "*"+overlaySuffix)); left != nil {
		t.Errorf("%v is left", left)
	}
}

func TestCopiesArePrefixes(t *testing.T) {
	require.Slow(t)
	t.Run("Mirrors", func(t *testing.T) {
		directory, _ := require.Disk(t, 300<<20)
		testPrefixes(t, directory, true)
	})
	t.Run("Reflinks", func(t *testing.T) { testPrefixes(t, require.Reflinks(t), false) })
}

func TestFailedCopiesLeaveNothing(t *testing.T) {
	require.Slow(t)
	directory, _ := require.Disk(t, 300<<20)
	c := newCounter(t, directory, nil)
	small, _ := require.Disk(t, 4<<20)
	last, broken := c.advances(t, 0), errors.New("broken")
	for name, test := range map[string]struct {
		change func(*driver.DiskCopies, context.CancelFunc)
		want   error
	}{
		"a full target": {func(d *driver.DiskCopies, _ context.CancelFunc) { d.Disks[1].To = filepath.Join(small, "copy") }, cluster.ErrNoCapacity},
		"cancelled in the mirror": {func(d *driver.DiskCopies, cancel context.CancelFunc) {
			d.Report = func(cluster.CopyProgress) { cancel() }
		}, context.Canceled},
		"cancelled in the pause": {func(d *driver.DiskCopies, cancel context.CancelFunc) {
			d.Paused = func(ctx context.Context) error { cancel(); return ctx.Err() }
		}, context.Canceled},
		"an error in the pause": {func(d *driver.DiskCopies, _ context.CancelFunc) {
			d.Paused = func(context.Context) error { return broken }
		}, broken},
		"too long a pause": {func(d *driver.DiskCopies, _ context.CancelFunc) {
			d.MaxPause, d.Paused = 50*time.Millisecond, func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		}, cluster.ErrConflict},
		"no port for the agent": {func(d *driver.DiskCopies, _ context.CancelFunc) { d.GuestAgent = true }, cluster.ErrConflict},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		copies := driver.DiskCopies{Disks: slices.Clone(c.copies.Disks)}
		test.change(&copies, cancel)
		if _, err := c.CopyDisks(ctx, c.instance.ID, copies); !errors.Is(err, test.want) {
			t.Errorf("%s: %v, want %v", name, err, test.want)
		}
		cancel()
		c.untouched(t)
	}
	c.advances(t, last)

	c.copies.Report = func(cluster.CopyProgress) { require.NoError(t, c.Stop(t.Context(), c.instance.ID, 0)) }
	if _, err := c.CopyDisks(t.Context(), c.instance.ID, c.copies); !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), "stopped during the copy") {
		t.Errorf("a machine that ends midway: %v", err)
	}
}

// QEMU uses freed memory if a blocking mirror ends during a write of the guest. It crashes too
// rarely for a test, so this one checks the order of its events.
func TestBlockingMirrorsEndInAPause(t *testing.T) {
	require.Slow(t)
	directory, _ := require.Disk(t, 300<<20)
	c := newCounter(t, directory, nil)
	small, _ := require.Disk(t, 4<<20)
	last := c.advances(t, 0)
	slowed := copier{driver: c.Driver, carrier: c.carrier(c.instance.ID), blocking: true}
	slowed.Disks = slices.Clone(c.copies.Disks)
	slowed.Disks[1].To = filepath.Join(small, "copy") // this mirror fails, and the other is cancelled
	monitor, err := c.greet(t.Context(), slowed.carrier)
	require.NoError(t, err)
	if err := slowed.run(t.Context()); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v, want a full disk", err)
	}
	require.NoError(t, errors.Join(expect(t.Context(), monitor, qemu.Running), monitor.Close()))
	paused, aborted := false, 0
	for event := range monitor.Events() {
		switch e, _ := event.(qemu.Other); {
		case e.Name == "STOP", e.Name == "RESUME":
			paused = e.Name == "STOP"
		case e.Data["status"] == "aborting" && paused:
			aborted++
		}
	}
	if aborted != 2 {
		t.Errorf("%d of 2 mirrors ended in a pause", aborted)
	}
	c.untouched(t)
	c.advances(t, last)
}

func TestMonitorLeavesThePauseAlone(t *testing.T) {
	require.Slow(t)
	c := newCounter(t, t.TempDir(), nil)
	machine := c.carrier(c.instance.ID)
	monitor, err := c.greet(t.Context(), machine)
	require.NoError(t, err)
	defer monitor.Close()
	c.copies.Paused = func(ctx context.Context) error {
		c.recoverCopy(ctx, machine)
		_, err := c.ask(ctx, machine, monitor, false)
		if status, _ := c.Status(ctx, c.instance.ID); status.Condition != driver.Running || status.Reason != "" {
			t.Errorf("in the pause it is %+v", status)
		}
		return errors.Join(err, expect(ctx, monitor, qemu.Paused))
	}
	c.advances(t, 0)
}

// An adopted root disk grows to disk_mib. Its unallocated clusters read as zeros, not as the image.
func TestAdopt(t *testing.T) {
	b := newBench(t)
	elsewhere, _ := require.Disk(t, 8<<20)
	for _, directory := range []string{t.TempDir(), elsewhere} {
		content, err := os.ReadFile(filepath.Join(b.images, "ends.raw"))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(b.images, "full.raw"), bytes.Repeat([]byte{1}, 2<<20), 0o644))
		data := driver.OwnData{Role: cluster.PartRootDisk, Place: storage.Place{File: disk.Qcow2(filepath.Join(directory, "restored"))}}
		require.NoError(t, disk.Import(t.Context(), bytes.NewReader(content), int64(len(content)), data.Place.File.Path))
		instance := b.instance()
		instance.Spec.Image, instance.Spec.Requirements.DiskMiB = "full", 3
		t.Cleanup(func() { b.Delete(context.Background(), instance.ID) })
		require.NoError(t, errors.Join(b.Create(t.Context(), instance, nil), b.Adopt(t.Context(), instance.ID, data)))
		instance.Generation++
		require.NoError(t, b.Create(t.Context(), instance, nil))
		b.runs(t, instance, "it ends\n")
		copies := b.own(t, instance.ID, t.TempDir())
		_, err = b.CopyDisks(t.Context(), instance.ID, driver.DiskCopies{Disks: copies})
		require.NoError(t, err)
		if !bytes.Equal(exported(t, copies[0].To), append(content, make([]byte, 2<<20)...)) {
			t.Error("the disk is not what was adopted, with zeros up to disk_mib")
		}
	}
}

func TestCopyAndAdoptVariables(t *testing.T) {
	b := newBench(t)
	instance := b.instance()
	instance.Spec.Firmware = cluster.UEFI
	b.begin(t, instance)
	path := b.carrier(instance.ID).File(varsFile)
	var want []byte
	copies := driver.DiskCopies{Disks: b.own(t, instance.ID, t.TempDir())}
	copies.Paused = func(context.Context) (err error) { want, err = os.ReadFile(path); return err }
	_, err := b.CopyDisks(t.Context(), instance.ID, copies)
	require.NoError(t, err)
	data := driver.OwnData{Role: cluster.PartVariables, Place: storage.Place{File: disk.Qcow2(copies.Disks[1].To)}}
	if err := b.Adopt(t.Context(), instance.ID, data); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("a running machine adopts: %v", err)
	}
	require.NoError(t, errors.Join(b.Stop(t.Context(), instance.ID, 0), os.WriteFile(path, make([]byte, len(want)), 0o600)))
	require.NoError(t, b.Adopt(t.Context(), instance.ID, data))
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the variables differ from those in the pause: %v", err)
	}
}

// TestConvergence simulates a mirror of 1 GiB, and a guest that rewrites a part of the disk.
func TestConvergence(t *testing.T) {
	for _, c := range []struct {
		copies, writes, rewritten int64 // MiB a second, and MiB
		want                      verdict
	}{
		{100, 0, 0, caughtUp},
		{100, 50, 1024, caughtUp},
		{100, 200, 40, caughtUp},
		{100, 200, 500, diverging},
		{100, 99, 1024, diverging},
		{0, 0, 0, stalled},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			v, now, got := convergence{shortPause: time.Second, stallLimit: time.Minute}, time.Unix(0, 0), behind
			var done, left int64 = 0, 1 << 30
			for step := 0; got == behind && step < 10_000; step++ {
				copied := min(left, c.copies<<20/50)
				done, left = done+copied, left-copied
				left = max(left, min(left+c.writes<<20/50, c.rewritten<<20))
				now = now.Add(time.Second / 50)
				got = v.judge([]qemu.Mirror{{Done: done, Total: done + left}}, now)
			}
			if got != c.want || got == caughtUp && left > c.copies<<20 {
				t.Errorf("verdict %d with %d MiB left, want %d", got, left>>20, c.want)
			}
		})
	}
}
