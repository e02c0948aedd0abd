package ceph

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph/cephtest"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/internal/require"
)

func cloneOf(t *testing.T, d *Driver, owner, volume string) Clone {
	t.Helper()
	clones, err := d.Clone(t.Context(), owner, []string{volume}, func(instant func(context.Context) error) error { return instant(t.Context()) })
	require.NoError(t, err)
	return clones[0]
}

func wantNote(t *testing.T, place storage.Place, want string) {
	t.Helper()
	if got := readNote(t, place); got != want {
		t.Errorf("%s has %q, want %q", place.RBD.Image, got, want)
	}
}

// wantImages checks all images in the pool, including its trash.
func wantImages(t *testing.T, c cephtest.Cluster, d *Driver, want ...string) {
	t.Helper()
	got := strings.Fields(c.RBD(t, "ls", d.pool()) + c.RBD(t, "trash", "ls", "--all", d.pool()))
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("Ceph has %v, want %v", got, want)
	}
}

// testClone checks that a clone keeps its content and outlives its volume, and that a failed one
// leaves nothing.
func testClone(t *testing.T, c cephtest.Cluster) {
	d := open(t, namespace(t, c))
	id, place := made(t, d)
	owner, broken := uuid.NewString(), errors.New("broken")
	_, err := d.Clone(t.Context(), owner, []string{id}, func(instant func(context.Context) error) error { return errors.Join(instant(t.Context()), broken) })
	if left := c.RBD(t, "snap", "ls", "--all", d.spec(id)); !errors.Is(err, broken) || left != "" {
		t.Errorf("a failed clone: %v, and it left %q", err, left)
	}
	c.RBD(t, "snap", "create", d.instant(owner, id)) // as after a kill
	writeNote(t, place, "first")
	clone := cloneOf(t, d, owner, id)
	writeNote(t, place, "second")
	if ids, err := d.List(t.Context()); err != nil || !slices.Equal(ids, []string{id}) {
		t.Errorf("the volumes are %v, %v", ids, err)
	}
	c.RBD(t, "snap", "create", d.instant(uuid.NewString(), id))
	require.NoError(t, d.Delete(t.Context(), id))
	wantImages(t, c, d, clone.Place.RBD.Image)
	var raw bytes.Buffer
	if err := d.Export(t.Context(), clone.Place.RBD.Image, &raw); err != nil || raw.Len() != 16<<20 || clone.Bytes != 16<<20 || !strings.HasPrefix(raw.String(), "first") {
		t.Errorf("the export has %d of %d bytes, and begins with %.8q: %v", raw.Len(), clone.Bytes, raw.String(), err)
	}
	require.NoError(t, d.Drop(t.Context(), owner))
	wantImages(t, c, d)
}

// testReplace checks that a volume gets the content of a clone or a file, and keeps its token and
// its size.
func testReplace(t *testing.T, c cephtest.Cluster) {
	d := open(t, namespace(t, c))
	id, place := made(t, d)
	snapshot, restore := uuid.NewString(), uuid.NewString()
	writeNote(t, place, "first")
	clone := cloneOf(t, d, snapshot, id)
	require.NoError(t, d.Fence(t.Context(), id, 7))
	stale := begin(t, place)
	stale.write(t, "second", true)
	for _, want := range []string{"first", "third"} { // a repetition changes nothing
		require.NoError(t, d.Stage(t.Context(), restore, storage.Volume{ID: id, Content: cluster.ContentDisk, SizeMiB: 1}, clone.Place))
		require.NoError(t, errors.Join(d.Commit(t.Context(), restore, id), d.Drop(t.Context(), restore)))
		wantNote(t, place, want)
		writeNote(t, place, "third")
	}
	stale.write(t, "late", false)
	if err := d.Fence(t.Context(), id, 6); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("an older token: %v, want a conflict", err)
	}
	wantNote(t, clone.Place, "first")
	require.NoError(t, d.Drop(t.Context(), snapshot))

	file, fresh := disk.Qcow2(filepath.Join(t.TempDir(), "disk.qcow2")), uuid.NewString()
	require.NoError(t, disk.Import(t.Context(), strings.NewReader("file"+strings.Repeat("\x00", 508)), 512, file.Path))
	require.NoError(t, d.Stage(t.Context(), restore, storage.Volume{ID: fresh, Content: cluster.ContentDisk, SizeMiB: 2}, storage.Place{File: file}))
	require.NoError(t, d.Commit(t.Context(), restore, fresh))
	created, err := d.Find(t.Context(), fresh)
	require.NoError(t, err)
	wantNote(t, created, "file")

	abandoned := uuid.NewString()
	require.NoError(t, errors.Join(d.Stage(t.Context(), abandoned, storage.Volume{ID: id, Content: cluster.ContentDisk}, storage.Place{File: file}), d.Drop(t.Context(), abandoned)))
	wantNote(t, place, "third")
	wantImages(t, c, d, id, fresh)
}

// testInterruptedCommit checks that Drop never loses the volume, wherever a kill interrupts the two
// renames.
func testInterruptedCommit(t *testing.T, c cephtest.Cluster) {
	d := open(t, namespace(t, c))
	id, place := made(t, d)
	snapshot := uuid.NewString()
	writeNote(t, place, "restored")
	clone := cloneOf(t, d, snapshot, id)
	for step := range 3 {
		writeNote(t, place, "present")
		restore := uuid.NewString()
		require.NoError(t, d.Stage(t.Context(), restore, storage.Volume{ID: id, Content: cluster.ContentDisk}, clone.Place))
		c.RBD(t, "rename", d.spec(id), d.spec(imageName(replaced, restore, id)))
		if other := []string{replaced, "", staged}[step]; other != "" { // during the first or the second rename
			_, err := d.rados(t.Context(), "cp", "rbd_id."+imageName(other, restore, id), "rbd_id."+id)
			require.NoError(t, err)
		}
		require.NoError(t, d.Drop(t.Context(), restore))
		wantNote(t, place, "restored")
	}
	require.NoError(t, d.Drop(t.Context(), snapshot))
	wantImages(t, c, d, id)
}
