package instance

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

// shell runs a script with arguments.
func shell(t *testing.T, script string, args ...string) {
	t.Helper()
	if out, err := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// legacy is an instance as 0.2 left it: its disk is backed by a layer, and that by a built
// image in the cache.
type legacy struct {
	*Manager
	t     *testing.T
	store *image.Store
	image image.Image
}

func newLegacy(t *testing.T, cache string) legacy {
	l := legacy{Manager: stoppedInstance(t), t: t}
	l.store = &image.Store{Dir: filepath.Join(cache, "images")}
	l.Images = l.store
	l.image = image.Image{Name: "debian-12", Digest: "recipe:1a2a", Format: "qcow2", Append: "quiet", Origin: image.Built}.In(filepath.Join(l.store.Dir, "built/1a2a"))
	l.build("first")
	r, err := l.Layout.Load("web")
	require.NoError(t, err)
	r.Image, r.Layer, r.Spec.VM.Drives = l.image, "set-up", nil
	require.NoError(t, l.Layout.Save(r))
	// The guest has written the superblock, which copies it into the layer.
	shell(t, `mkdir -p "${2%/*}"; qemu-img create -q -f qcow2 -F qcow2 -b "$1" "$2"; qemu-io -c 'write 0 512' "$2"
		qemu-img create -q -f qcow2 -F qcow2 -b "$2" "$3"; qemu-img convert "$3" "$4"`,
		l.image.Disk, l.Layout.Layers().Path(r.Layer, layer.DiskFile), l.Layout.File("web", state.DiskFile), filepath.Join(l.Layout.State, "content"))
	return l
}

// build puts an image into the cache. The seed stands for the randomness of mke2fs.
func (l legacy) build(seed string) {
	_, err := image.Open(l.store.Dir)
	require.NoError(l.t, err)
	shell(l.t, `rm -rf "$1"; mkdir "$1"; cd "$1"; yes "$2" | head -c 1M > raw; echo "$2" | tee kernel > initrd
		printf '\123\357' | dd of=raw bs=1 seek=1080 conv=notrunc; qemu-img convert -O qcow2 raw disk.qcow2; rm raw
		echo '{"name": "debian-bookworm", "format": "qcow2", "append": "quiet", "origin": "built"}' > image.json`, filepath.Dir(l.image.Disk), seed)
}

func (l legacy) clearCache() { require.NoError(l.t, os.RemoveAll(l.store.Dir)) }

func (l legacy) base() image.Image {
	r, err := l.Layout.Load("web")
	require.NoError(l.t, err)
	return l.Layout.Image(r)
}

// intact checks that a clone, which reads the whole chain, has the original content.
func (l legacy) intact() {
	l.t.Helper()
	made, err := l.Clone(l.t.Context(), "web", CloneOptions{Names: []string{""}})
	require.NoError(l.t, err)
	shell(l.t, `qemu-img compare "$1" "$2"`, l.Layout.File(made[0].Name, state.DiskFile), filepath.Join(l.Layout.State, "content"))
}

func (l legacy) refuses(text string) {
	l.t.Helper()
	_, err := l.TakeSnapshot(l.t.Context(), "web", "", false)
	_, launching := l.launch(l.t.Context(), "web")
	for _, err := range []error{err, launching} {
		if !errors.Is(err, ccloudvm.ErrHost) || !strings.Contains(err.Error(), text) {
			l.t.Errorf("got %v, want %q", err, text)
		}
	}
}

func TestMigratedInstanceOutlivesTheCache(t *testing.T) {
	t.Parallel()
	other, err := os.MkdirTemp("/dev/shm", "ccloudvm-")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(other) })
	// A hard link shares the row of the cached image, and a copy has its own.
	for cache, rows := range map[string]int{t.TempDir(): 1, other: 2} {
		l := newLegacy(t, cache)
		l.Disks().MigrateAll(t.Context())
		list, err := l.Disks().Usage(l.store)
		list = slices.DeleteFunc(list, func(u disks.Usage) bool { return u.What != "image" })
		if err != nil || len(list) != rows || len(list[0].UsedBy) != 1 {
			t.Errorf("usage with the cache in %s: %+v, %v", cache, list, err)
		}
		l.clearCache()
		l.build("second")
		if removed, err := l.Prune(t.Context(), l.store, PruneOptions{}); err != nil || len(removed) != 1 || removed[0].Path != filepath.Dir(l.image.Disk) {
			t.Errorf("prune must remove only the rebuilt image: %+v, %v", removed, err)
		}
		l.intact()
		require.NoError(t, errors.Join(l.Delete(t.Context(), "web"), l.Delete(t.Context(), "web-2")))
		if left := l.Layout.Bases().List(); len(left) > 0 {
			t.Errorf("nothing can use %+v", left)
		}
	}
}

func TestMigrationRefusesAnotherImage(t *testing.T) {
	t.Parallel()
	l := newLegacy(t, t.TempDir())
	l.clearCache()
	l.refuses("is missing: restore")
	l.build("second")
	l.refuses("was replaced by a different image")
	l.build("first")
	l.intact()
}

func TestMigrationRescuesTheImageFromQEMU(t *testing.T) {
	t.Parallel()
	l := newLegacy(t, t.TempDir())
	vm := qemu.Machine{Name: "web", VCPUs: 1, MemoryMiB: 64, Incoming: true, Disks: []qemu.Disk{{Path: l.Layout.File("web", state.DiskFile)}}}
	vm.Monitors = []string{l.Layout.Socket("web", state.CommandSocket)}
	p, err := qemu.Start(t.Context(), qemu.Launch{Machine: vm, Dir: l.Layout.Dir("web")})
	require.NoError(t, err)
	t.Cleanup(func() { p.Kill(); l.Layout.RemoveSockets("web") })
	l.clearCache()
	l.Disks().MigrateAll(t.Context())
	_, err = l.Quit(t.Context(), "web")
	require.NoError(t, err)
	l.refuses("run `ccloudvm image build debian-12`")
	l.build("second") // supplies the kernel, and nothing else
	l.intact()
}

func TestBaseIsVerified(t *testing.T) {
	t.Parallel()
	l := newLegacy(t, t.TempDir())
	l.Disks().MigrateAll(t.Context())
	require.NoError(t, os.Remove(l.base().Disk))
	l.intact() // repaired from the cache
	l.build("second")
	shell(t, `touch "$1"`, l.base().Disk)
	l.intact()
	shell(t, `cp "$1" "$2"`, l.image.Disk, l.base().Disk)
	l.refuses("has changed")
}

func TestSweepWaitsForARename(t *testing.T) {
	t.Parallel()
	l := newLegacy(t, t.TempDir())
	l.Disks().MigrateAll(t.Context())
	l.clearCache()
	require.NoError(t, l.Layout.Allocate(t.Context(), func([]string) error {
		// A sweep that lists the old name and then loads it sees no instance.
		hidden := filepath.Join(l.Layout.State, "renamed")
		require.NoError(t, os.Rename(l.Layout.Dir("web"), hidden))
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_ = l.Disks().SweepBases(ctx)
		return os.Rename(hidden, l.Layout.Dir("web"))
	}))
	l.intact()
}

func TestCloneIgnoresAnUnfinishedLayer(t *testing.T) {
	t.Parallel()
	l := newLegacy(t, t.TempDir())
	r, err := l.Layout.Load("web")
	require.NoError(t, err)
	r.Layer = "unfinished" // as after a kill just before Seal
	require.NoError(t, l.Layout.Save(r))
	l.intact()
}

func TestInterruptedSeedMigrationIsRepeated(t *testing.T) {
	t.Parallel()
	m := stoppedInstance(t)
	r, err := m.Layout.Load("web")
	require.NoError(t, err)
	shell(t, `rm -f "$1"; mkdir -p "$1/obstacle"`, m.Layout.File("web", state.SeedFile))
	for range 2 {
		if preserveHosts(m.Layout, r) == nil {
			t.Error("a seed that could not be written counts as migrated")
		}
	}
}
