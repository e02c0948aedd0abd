package ceph

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph/cephtest"
	"github.com/ciaocloud/ciao/cluster/node/storage/storagetest"
	"github.com/ciaocloud/ciao/internal/require"
)

// conformance runs the suite that local volumes pass, too.
func conformance(t *testing.T, c cephtest.Cluster, content cluster.VolumeContent, with mapper) {
	raw, archive := filepath.Join(t.TempDir(), "image,1.raw"), filepath.Join(t.TempDir(), "image.tar") // a comma separates options of QEMU
	writeFile(t, raw, append([]byte(note), make([]byte, 1<<20-len(note))...))
	var packed bytes.Buffer
	w := tar.NewWriter(&packed)
	require.NoError(t, errors.Join(w.AddFS(fstest.MapFS{"note": {Data: []byte(note)}}), w.Close()))
	writeFile(t, archive, packed.Bytes())
	storagetest.Run(t, []cluster.VolumeContent{content}, func(t *testing.T) storagetest.Harness {
		n := newNode(t, namespace(t, c), with)
		h := storagetest.Harness{
			Driver: n.Driver, Reopen: func(*testing.T) storage.Driver { return n.restart() },
			Write: writeNote, Read: readNote, Size: func(t *testing.T, place storage.Place) int64 { return size(t, c, place) }, Note: note,
			Images: map[cluster.VolumeContent]storage.Image{
				cluster.ContentDisk:  {Path: raw, Format: cluster.FormatRaw},
				cluster.ContentFiles: {Path: archive, Format: cluster.FormatTar},
			},
		}
		if content == cluster.ContentFiles {
			use := func(place storage.Place) (release func()) {
				id := filepath.Base(filepath.Dir(filepath.Dir(place.Directory)))
				n.use(id, 1, "user")
				return func() { n.leave(id, "user") }
			}
			h.Write = func(t *testing.T, place storage.Place, text string) {
				defer use(place)()
				writeFile(t, filepath.Join(place.Directory, "note"), []byte(text))
			}
			h.Read = func(t *testing.T, place storage.Place) string {
				defer use(place)()
				return noteIn(t, place.Directory)
			}
		}
		return h
	})
}

func noteIn(t *testing.T, directory string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(directory, "note"))
	if errors.Is(err, fs.ErrNotExist) {
		_, err = os.Stat(directory)
	}
	require.NoError(t, err)
	return string(data)
}

// node is a driver with its own mounts, which are removed with the test.
type node struct {
	*Driver
	t    *testing.T
	mark string
}

func newNode(t *testing.T, config Config, with mapper) *node {
	n := &node{&Driver{config: config, mappers: []mapper{with}}, t, "test-" + uuid.NewString()}
	t.Cleanup(func() {
		err := RemoveMounts(context.WithoutCancel(t.Context()), n.mark)
		if _, left := os.Stat(n.root); err != nil || left == nil {
			t.Errorf("%s remains: %v", n.root, err)
		}
	})
	n.restart()
	return n
}

// restart replaces the driver, as a restart of the launcher does.
func (n *node) restart() *Driver {
	next := open(n.t, n.config)
	require.NoError(n.t, next.AdoptMounts(n.mark, true))
	next.mappers, n.Driver = n.mappers, next
	return next
}

func (n *node) another() *node { return newNode(n.t, n.config, n.mappers[0]) }

func (n *node) create(mib int64) (id string) {
	n.t.Helper()
	id = uuid.NewString()
	require.NoError(n.t, n.Create(n.t.Context(), storage.Volume{ID: id, Content: cluster.ContentFiles, SizeMiB: mib}, storage.Origin{}))
	return id
}

// use mounts a volume, and returns its directory.
func (n *node) use(id string, token uint64, user string) string {
	n.t.Helper()
	place, err := n.Mount(n.t.Context(), id, token, user)
	require.NoError(n.t, err)
	return place.Directory
}

func (n *node) leave(id, user string) {
	n.t.Helper()
	require.NoError(n.t, n.Unmount(n.t.Context(), id, user))
}

func (n *node) refuses(id string, token uint64, want error) {
	n.t.Helper()
	if _, err := n.Mount(n.t.Context(), id, token, "refused"); !errors.Is(err, want) {
		n.t.Fatalf("mount with token %d: %v, want %v", token, err, want)
	}
}

// await checks the mounts until that of a volume meets a condition.
func (n *node) await(id, what string, met func(storage.Mount) bool) {
	n.t.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if n.CheckMounts(); slices.ContainsFunc(n.Mounts(), func(m storage.Mount) bool { return m.ID == id && met(m) }) {
			return
		}
	}
	n.t.Fatalf("the mount is not %s: %+v", what, n.Mounts())
}
