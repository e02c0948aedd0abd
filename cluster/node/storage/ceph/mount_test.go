package ceph

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph/cephtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestFileSystems tests each mapper that the machine has. TestSystemCephDebian12 runs it on a
// kernel with RBD.
func TestFileSystems(t *testing.T) {
	require.Slow(t)
	c := cephtest.Start(t)
	if !slices.ContainsFunc(allMappers, mapper.available) {
		require.Lack(t, "ceph", "this test needs the kernel's RBD driver, or FUSE and loop devices")
	}
	for name, with := range map[string]mapper{"kernel": kernelMapper{}, "FUSE": fuseMapper{}} {
		if !with.available() {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Run("Conformance", func(t *testing.T) { conformance(t, c, cluster.ContentFiles, with) })
			for name, test := range map[string]func(*testing.T, cephtest.Cluster, *node){
				"Users": testUsers, "Takeover": testTakeover, "Size": testSize, "Snapshot": testSnapshot, "NeverFormats": testNeverFormats,
				"NeverRepairs": testNeverRepairs, "Zeros": testZeros, "Hang": testHang,
			} {
				t.Run(name, func(t *testing.T) { test(t, c, newNode(t, namespace(t, c), with)) })
			}
		})
	}
}

func writeSynced(directory, name string, data []byte) error {
	file, err := os.OpenFile(filepath.Join(directory, name), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = file.Write(data)
	return cmp.Or(err, file.Sync())
}

func wantFile(t *testing.T, directory, want string) {
	t.Helper()
	if got := noteIn(t, directory); got != want {
		t.Errorf("the volume says %q, want %q", got, want)
	}
}

// testUsers checks that users share a mount across a restart, and that the last one hands it over
// with all unsynced writes and without an entry in the blocklist.
func testUsers(t *testing.T, c cephtest.Cluster, n *node) {
	id, blocked := n.create(8), c.Ceph(t, "osd", "blocklist", "ls")
	files := n.use(id, 5, "first")
	file, err := os.Create(filepath.Join(files, "note"))
	require.NoError(t, err)
	defer file.Close()
	n.restart()
	n.use(id, 5, "second")
	n.refuses(id, 4, cluster.ErrConflict)
	n.refuses(id, 6, cluster.ErrUnavailable)
	n.leave(id, "first")
	n.leave(id, "unknown")
	_, err = file.WriteString("unsynced")
	require.NoError(t, errors.Join(err, file.Close()))
	n.leave(id, "second")
	if left, err := mappingsOf(n.mark); err != nil || len(left)+len(n.Mounts()) > 0 {
		t.Errorf("mappings remain: %v, %v", left, err)
	}
	wantFile(t, n.another().use(id, 6, "next"), "unsynced")
	if now := c.Ceph(t, "osd", "blocklist", "ls"); strings.Count(now, "\n") != strings.Count(blocked, "\n") {
		t.Errorf("the blocklist has grown from %q to %q", blocked, now)
	}
}

// testTakeover takes a volume from a node that keeps writing to it.
func testTakeover(t *testing.T, _ cephtest.Cluster, old *node) {
	id, neighbour, next := old.create(8), old.create(8), old.another()
	files, beside := old.use(id, 1, "old"), old.use(neighbour, 1, "neighbour")
	acknowledged := make(chan int, 1)
	go func() {
		bytes := 0
		for ; writeSynced(files, "note", []byte("x")) == nil; time.Sleep(20 * time.Millisecond) {
			bytes++
		}
		acknowledged <- bytes
	}()
	found := len(noteIn(t, next.use(id, 2, "next")))
	old.await(id, "broken", func(m storage.Mount) bool { return m.Broken })
	if want := <-acknowledged; want == 0 || found < want {
		t.Errorf("the new node found %d of %d acknowledged writes", found, want)
	}
	require.NoError(t, writeSynced(beside, "note", []byte("it has its own client")))
	old.refuses(id, 1, cluster.ErrUnavailable)
	if err := old.Unmount(t.Context(), id, "old"); !errors.Is(err, storage.ErrWritesLost) {
		t.Errorf("the old node unmounts it: %v, want lost writes", err)
	}
	old.refuses(id, 1, cluster.ErrConflict)
	next.leave(id, "next")
	require.NoError(t, old.briefly(t.Context(), id, true, func(_ mapping, device string) error { return system(t.Context(), "e2fsck", "-fn", device) }))
}

// testSize checks that the size is exact, and grows.
func testSize(t *testing.T, _ cephtest.Cluster, n *node) {
	id := n.create(4)
	files := n.use(id, 1, "user")
	require.NoError(t, writeSynced(files, "data", make([]byte, 4<<20)))
	if err := writeSynced(files, "data", make([]byte, 1<<20)); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("beyond its size: %v, want ENOSPC", err)
	}
	n.await(id, "full", func(m storage.Mount) bool { return m.Full && m.UsedMiB == 4 && !m.Broken })
	n.leave(id, "user")
	n.use(id, 1, "user") // even a full one
	for _, mib := range []int64{200, 3000} {
		err := n.Grow(t.Context(), id, mib)
		if !growsOnline() && mib == 3000 && errors.Is(err, errNeedsRestart) {
			n.leave(id, "user")
			n.use(id, 1, "user")
			err = n.Grow(t.Context(), id, mib)
		}
		var s unix.Statfs_t
		require.NoError(t, errors.Join(err, unix.Statfs(files, &s)))
		if free := int64(s.Bavail) * blockBytes >> 20; free != mib-4 && free != mib-5 {
			t.Errorf("%d MiB are free after it has grown to %d", free, mib)
		}
	}
	require.NoError(t, writeSynced(files, "data", make([]byte, 1<<20)))
}

// testSnapshot clones a mounted volume, reads the clone, and rolls back to it.
func testSnapshot(t *testing.T, _ cephtest.Cluster, n *node) {
	ctx, id, restore := t.Context(), n.create(8), uuid.NewString()
	files := n.use(id, 7, "user")
	clones, err := n.Clone(ctx, uuid.NewString(), []string{id}, func(instant func(context.Context) error) error {
		writeFile(t, filepath.Join(files, "note"), []byte("unsynced"))
		return instant(ctx)
	})
	require.NoError(t, errors.Join(err, writeSynced(files, "note", []byte(" and later"))))
	require.NoError(t, n.another().ReadClone(ctx, clones[0].Place.RBD.Image, func(directory string) error {
		wantFile(t, directory, "unsynced")
		return nil
	}))
	n.leave(id, "user")
	volume := storage.Volume{ID: id, Content: cluster.ContentFiles, SizeMiB: 8}
	err = n.StageFiles(ctx, restore, volume, func(_ context.Context, directory string) error {
		file, err := os.Create(filepath.Join(directory, "large"))
		require.NoError(t, err)
		defer file.Close()
		return unix.Fallocate(int(file.Fd()), 0, 0, 4<<30)
	})
	if !errors.Is(err, cluster.ErrTooLarge) {
		t.Errorf("files that do not fit: %v, want too large", err)
	}
	require.NoError(t, errors.Join(n.Stage(ctx, restore, volume, clones[0].Place), n.Commit(ctx, restore, id), n.Drop(ctx, restore)))
	n.refuses(id, 6, cluster.ErrConflict)
	wantFile(t, n.use(id, 7, "user"), "unsynced")
}

// testNeverFormats checks that a damaged volume and a VM's disk are refused, and stay as they are.
func testNeverFormats(t *testing.T, _ cephtest.Cluster, n *node) {
	ctx := t.Context()
	disk, _ := made(t, n.Driver)
	require.NoError(t, n.briefly(ctx, disk, false, func(_ mapping, device string) error {
		return errors.Join(format(ctx, device), system(ctx, "debugfs", "-w", "-R", "mkdir files", device))
	}))
	n.refuses(disk, 1, cluster.ErrInvalid)
	for _, damage := range []string{"zap_block 0", "clri <2>", "unlink files"} {
		id := n.create(8)
		require.NoError(t, n.briefly(ctx, id, false, func(_ mapping, device string) error { return system(ctx, "debugfs", "-w", "-R", damage, device) }))
		require.NoError(t, n.Create(ctx, storage.Volume{ID: id, Content: cluster.ContentFiles, SizeMiB: 8}, storage.Origin{}))
		n.refuses(id, 1, errDamaged)
		if _, err := os.Stat(n.mapping(id).place().Directory); err == nil {
			t.Errorf("after %q, an instance would find a directory", damage)
		}
		_, err := n.Clone(ctx, uuid.NewString(), []string{id}, func(instant func(context.Context) error) error { return instant(ctx) })
		require.NoError(t, err) // an operator takes a snapshot before the repair
	}
}

// testNeverRepairs checks that a recorded error alone does not keep a volume from being mounted,
// and that damage stays visible, to backups too.
func testNeverRepairs(t *testing.T, _ cephtest.Cluster, n *node) {
	ctx, id := t.Context(), n.create(8)
	edit := func(command string) {
		require.NoError(t, n.briefly(ctx, id, false, func(_ mapping, device string) error { return system(ctx, "debugfs", "-w", "-R", command, device) }))
	}
	const recordError = "set_super_value state 3"
	edit(recordError)
	writeFile(t, filepath.Join(n.use(id, 1, "user"), "note"), []byte("precious"))
	n.leave(id, "user")
	edit("clri files/note")
	edit(recordError)
	n.refuses(id, 1, errDamaged)
	clones, err := n.Clone(ctx, uuid.NewString(), []string{id}, func(instant func(context.Context) error) error { return instant(ctx) })
	require.NoError(t, err)
	err = n.ReadClone(ctx, clones[0].Place.RBD.Image, func(directory string) error {
		_, err := os.Stat(filepath.Join(directory, "note"))
		return err
	})
	if err == nil || errors.Is(err, os.ErrNotExist) {
		t.Errorf("reading the damaged file: %v, want an error that fails a backup", err)
	}
}

// testZeros checks that a small range reads as zeros after the request that ext4 uses for that.
func testZeros(t *testing.T, _ cephtest.Cluster, n *node) {
	require.NoError(t, n.briefly(t.Context(), n.create(8), false, func(_ mapping, device string) error {
		const script = `yes | head -c 65536 | dd of=$0 conv=fsync && fallocate -p -o 4096 -l 4096 $0 &&
			dd if=$0 iflag=direct bs=4096 skip=1 count=1 | cmp -n 4096 - /dev/zero`
		return system(t.Context(), "sh", "-c", script, device)
	}))
}

// testHang checks that no call blocks while Ceph does, and that no write is lost.
func testHang(t *testing.T, c cephtest.Cluster, n *node) {
	id := n.create(8)
	writeFile(t, filepath.Join(n.use(id, 1, "user"), "note"), []byte("unsynced"))
	c.Ceph(t, "osd", "pause")
	defer c.Ceph(t, "osd", "unpause")
	n.await(id, "stalled", func(m storage.Mount) bool { return m.Stalled > 3*time.Second && !m.Broken })
	n.restart()
	for range 2 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		if err := n.Unmount(ctx, id, "user"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("unmount: %v, want a timeout", err)
		}
		cancel()
	}
	c.Ceph(t, "osd", "unpause")
	n.leave(id, "user")
	wantFile(t, n.use(id, 2, "user"), "unsynced")
}
