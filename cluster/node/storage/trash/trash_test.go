package trash

import (
	"context"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
	"github.com/ciaocloud/ciao/internal/require"
)

type bench struct {
	*testing.T
	*Trash
	root string
	// room is how many files named data the disk holds above its reserve
	room int64
}

func newBench(t *testing.T) *bench {
	b := &bench{T: t, root: t.TempDir(), room: 100}
	volumes, err := local.Open(filepath.Join(b.root, "volumes"))
	require.NoError(t, err)
	t.Cleanup(func() { b.sweep(context.Background(), false); volumes.Close() })
	b.Trash = &Trash{volumes: volumes}
	b.restart()
	return b
}

// restart drops all in-memory state, as a kill does.
func (b *bench) restart() {
	var err error
	b.Trash, err = Open(b.volumes, nil)
	require.NoError(b, err)
	b.statfs = func(string) (space, error) {
		return space{Size: 10_000, Free: 1000 + b.room - int64(len(b.contents()))}, nil
	}
}

// contents are those of all files named data, wherever they are.
func (b *bench) contents() (all []string) {
	_ = filepath.WalkDir(b.root, func(path string, entry fs.DirEntry, err error) error {
		if data, err := os.ReadFile(path); err == nil && entry.Name() == "data" {
			all = append(all, string(data))
		}
		return nil
	})
	slices.Sort(all)
	return all
}

func (b *bench) write(directory, text string) string {
	require.NoError(b, errors.Join(os.MkdirAll(directory, 0o755), os.WriteFile(filepath.Join(directory, "data"), []byte(text), 0o644)))
	return directory
}

// deleteVolume creates and discards a volume, and returns the id of its deletion.
func (b *bench) deleteVolume(text string, keep time.Duration) string {
	id, deletion := uuid.NewString(), uuid.NewString()
	b.write(filepath.Join(b.root, "volumes", id, "files"), text)
	for range 2 {
		kept, err := b.DiscardVolume(b.Context(), id, deletion, Retention{Period: keep})
		if _, found := b.volumes.Find(b.Context(), id); err != nil || kept != (keep > 0) || !errors.Is(found, cluster.ErrNotFound) {
			b.Fatalf("kept: %t, %v; the volume: %v", kept, err, found)
		}
	}
	return deletion
}

func (b *bench) read(deletion, part string) string {
	directory, _, err := b.Part(deletion, part)
	if errors.Is(err, cluster.ErrNotFound) {
		return ""
	}
	data, err := os.ReadFile(filepath.Join(directory, "files", "data"))
	require.NoError(b, err)
	return string(data)
}

func (b *bench) has(want ...string) {
	b.Helper()
	b.sweep(b.Context(), false)
	if got := b.contents(); !slices.Equal(got, want) {
		b.Fatalf("the disk has %q, want %q", got, want)
	}
}

func remainsAt(target, directory string) storage.Remains {
	return storage.Remains{Role: cluster.PartImageVolume, Target: target, Files: []storage.RemainingFile{{Path: directory, Kind: storage.RemainingDirectory}}}
}

func deletionOf(instance string) cluster.Deletion {
	return cluster.Deletion{ID: uuid.NewString(), Subject: cluster.Subject{Instance: &cluster.Instance{ID: instance}}}
}

func TestVolumesAreKeptUntilTheyExpire(t *testing.T) {
	b := newBench(t)
	short, long := b.deleteVolume("short", time.Hour), b.deleteVolume("long", 3*time.Hour)
	b.deleteVolume("purged", 0)
	b.restart()
	b.has("long", "short")
	release := b.Hold(short)
	b.expire(time.Now().Add(2 * time.Hour))
	b.has("long", "short")
	release()
	b.expire(time.Now().Add(2 * time.Hour))
	b.has("long")
	if b.read(short, VolumePart) != "" || b.read(long, VolumePart) != "long" || Count(filepath.Join(b.root, "volumes")) != 1 {
		t.Errorf("the trash has %v", b.entries)
	}
}

func TestOldestDataMakesRoom(t *testing.T) {
	b := newBench(t)
	held, first := b.deleteVolume("0", time.Hour), b.deleteVolume("1", time.Hour)
	second := b.deleteVolume("2", time.Hour)
	b.deleteVolume("3", time.Hour)
	b.deleteVolume("purged", 0)
	b.room = 4
	b.Relieve(t.Context())
	b.has("0", "1", "2", "3")
	b.MakeRoom(t.Context(), b.root, 1<<40) // no erasing could help
	b.has("0", "1", "2", "3")
	defer b.Hold(held)()
	b.MakeRoom(t.Context(), b.root, 2)
	b.has("0", "3")
	b.restart()
	if got, want := slices.Sorted(slices.Values(b.Evicted())), slices.Sorted(slices.Values([]string{first, second})); !slices.Equal(got, want) {
		t.Errorf("evicted %q, want %q", got, want)
	}
	b.room = 1
	ctx, cancel := context.WithCancel(t.Context())
	b.Trash.Run(ctx, cancel)
	if !slices.Contains(b.Evicted(), held) {
		t.Error("Run has not kept the reserve free")
	}
}

func TestPinnedDataOnlyExpires(t *testing.T) {
	b, id := newBench(t), uuid.NewString()
	b.write(filepath.Join(b.root, "volumes", id, "files"), "pinned")
	_, err := b.DiscardVolume(t.Context(), id, id, Retention{Period: time.Hour, Pinned: true})
	require.NoError(t, err)
	b.deleteVolume("deleted", time.Hour)
	b.restart()
	b.room = -999
	b.Relieve(t.Context())
	b.has("pinned")
	b.expire(time.Now().Add(2 * time.Hour))
	b.has()
}

func TestDataThatIsEvictedAtOnceIsReportedOnce(t *testing.T) {
	b, d := newBench(t), deletionOf("db")
	rows := remainsAt("/rows", b.write(filepath.Join(b.root, "a"), "rows"))
	require.NoError(t, b.DiscardRemains(t.Context(), d, Retention{Period: time.Hour}, []storage.Remains{rows}, nil))
	b.room = 0
	b.Relieve(t.Context())
	if got, found := b.OfInstance("db"); !found || got.ID != d.ID || got.Parts != nil {
		t.Errorf("got %+v, want the deletion without parts", got)
	}
	if got, found := b.OfInstance("db"); found {
		t.Errorf("the second call got %+v", got)
	}
}

func TestPinnedDataWaitsForRoomOnAFullDisk(t *testing.T) {
	directory, _ := require.Disk(t, 8<<20)
	volumes, err := local.Open(directory)
	require.NoError(t, err)
	defer volumes.Close()
	bin, err := Open(volumes, nil)
	require.NoError(t, err)
	b, id, d := &bench{T: t, Trash: bin, root: directory}, uuid.NewString(), deletionOf("db")
	b.write(filepath.Join(directory, id, "files"), "volume")
	rows := remainsAt("/rows", b.write(filepath.Join(directory, "own"), "rows"))
	filler := b.write(filepath.Join(directory, "filler"), "")
	require.NoError(t, syscall.Mount("", directory, "", syscall.MS_REMOUNT, "nr_inodes=64"))
	for n := 0; err == nil; n++ {
		err = os.Mkdir(filepath.Join(filler, strconv.Itoa(n)), 0o700)
	}
	keep := Retention{Period: time.Hour, Pinned: true}
	for _, full := range []bool{true, false} {
		_, ofVolume := b.DiscardVolume(t.Context(), id, id, keep)
		ofInstance := b.DiscardRemains(t.Context(), d, keep, []storage.Remains{rows}, nil)
		if isFull(ofVolume) != full || isFull(ofInstance) != full {
			t.Errorf("full %t: got %v and %v", full, ofVolume, ofInstance)
		}
		require.NoError(t, os.RemoveAll(filler))
		b.has("rows", "volume")
	}
	if got := b.read(d.ID, "0"); got != "rows" {
		t.Errorf("the trash has %q", got)
	}
}

func TestWriteIsRepeatedOnlyIfItWillFit(t *testing.T) {
	b := newBench(t)
	for _, text := range []string{"1", "2", "3", "4"} {
		b.deleteVolume(text, time.Hour)
	}
	b.room = 5
	write := func(size int64, unknown error) error {
		return b.WithRoom(t.Context(), func() (int64, error) { return size, unknown }, func() error {
			if size > b.room-int64(len(b.contents())) {
				return cluster.ErrNoCapacity
			}
			return nil
		})
	}
	if err := write(1<<40, nil); !errors.Is(err, cluster.ErrNoCapacity) {
		t.Errorf("a hopeless write: %v", err)
	}
	if err := write(2, cluster.ErrUnavailable); !errors.Is(err, cluster.ErrUnavailable) {
		t.Errorf("a write of unknown size: %v", err)
	}
	b.has("1", "2", "3", "4")
	require.NoError(t, write(2, nil))
	b.has("2", "3", "4")
}

func TestRunningCopyEvictsNothing(t *testing.T) {
	b := newBench(t)
	b.deleteVolume("1", time.Hour)
	b.deleteVolume("2", time.Hour)
	relieve := func(freeMiB int64) { // each deletion has 100 MiB
		b.statfs = func(string) (space, error) {
			return space{Size: 100 << 30, Free: (freeMiB + 100*int64(2-len(b.contents()))) << 20}, nil
		}
		b.Relieve(t.Context())
	}
	end := b.Spare()
	relieve(500) // the copy has just aborted
	b.has("1", "2")
	relieve(200) // an instance is filling the disk
	b.has("2")
	end()
	relieve(500)
	b.has()
}

func TestEvictionWaitsForSpaceThatIsBeingFreed(t *testing.T) {
	b := newBench(t)
	b.deleteVolume("1", time.Hour)
	for _, evict := range []func(context.Context){b.Relieve, func(ctx context.Context) { b.MakeRoom(ctx, b.directory, 1<<20) }} {
		synctest.Test(t, func(t *testing.T) {
			var free atomic.Int64
			b.statfs = func(string) (space, error) { return space{Size: 100 << 30, Free: free.Load()}, nil }
			done := b.Freeing()
			go evict(t.Context())
			synctest.Wait()
			free.Store(10 << 30)
			done()
		})
		b.has("1")
	}
}

func TestNewVolumeEvictsOnlyIfItWillFit(t *testing.T) {
	require.Command(t, "qemu-img")
	for _, c := range []struct {
		sourceMiB, evicted int
		err                error
	}{{5, 0, nil}, {14, 1, nil}, {20, 0, cluster.ErrNoCapacity}} {
		directory, _ := require.Disk(t, 40<<20) // 4 MiB are reserved
		volumes, err := local.Open(directory)
		require.NoError(t, err)
		defer volumes.Close()
		bin, err := Open(volumes, nil)
		require.NoError(t, err)
		b := &bench{T: t, Trash: bin}
		deleted, image := uuid.NewString(), storage.Image{Path: filepath.Join(directory, "data"), Format: cluster.FormatRaw}
		b.write(filepath.Join(directory, deleted, "files"), strings.Repeat("x", 14<<20))
		_, err = b.DiscardVolume(t.Context(), deleted, uuid.NewString(), Retention{Period: time.Hour})
		require.NoError(t, err)
		b.write(directory, strings.Repeat("x", c.sourceMiB<<20))
		require.NoError(t, os.Truncate(image.Path, 1<<30))
		volume := storage.Volume{ID: uuid.NewString(), Content: cluster.ContentDisk, SizeMiB: 1024}
		if err := b.CreateVolume(t.Context(), volumes, volume, storage.Origin{Image: &image}); !errors.Is(err, c.err) || len(b.Evicted()) != c.evicted {
			t.Errorf("from %d MiB: got %v and %d evictions, want %v and %d", c.sourceMiB, err, len(b.Evicted()), c.err, c.evicted)
		}
	}
}

func TestInterruptedDiscardContinues(t *testing.T) {
	b := newBench(t)
	d := deletionOf("db")
	logs, rows := remainsAt("/logs", b.write(filepath.Join(b.root, "a"), "logs")), remainsAt("/rows", b.write(filepath.Join(b.root, "b"), "rows"))
	require.NoError(t, b.DiscardRemains(t.Context(), d, Retention{Period: time.Hour}, []storage.Remains{logs}, nil))
	b.restart()
	logs = remainsAt("/logs", b.write(filepath.Join(b.root, "a"), "replaced"))
	require.NoError(t, b.DiscardRemains(t.Context(), d, Retention{Period: time.Hour}, []storage.Remains{rows, logs}, nil))
	b.restart()
	kept, found := b.OfInstance("db")
	if !found || kept.ID != d.ID || len(kept.Parts) != 2 {
		t.Fatalf("got %+v", kept)
	}
	for _, part := range kept.Parts {
		if got := b.read(d.ID, part.ID); "/"+got != part.Target {
			t.Errorf("%s has %q", part.Target, got)
		}
	}
}

func TestDataOnAnotherFileSystem(t *testing.T) {
	b := newBench(t)
	other, err := os.MkdirTemp("/dev/shm", "ciao-trash-")
	if t.Cleanup(func() { os.RemoveAll(other) }); err != nil || usage.Device(other) == usage.Device(b.root) {
		t.Skip("it needs /dev/shm as a second file system")
	}
	near, d := b.deleteVolume("near", time.Hour), deletionOf("db")
	remains := []storage.Remains{remainsAt("/rows", b.write(filepath.Join(other, "volume"), "rows"))}
	if err := b.DiscardRemains(t.Context(), d, Retention{Period: time.Hour}, remains, func(context.Context) (string, error) { return "", syscall.EIO }); err == nil {
		t.Fatal("the data was given up although a retry can keep it")
	}
	require.NoError(t, b.DiscardRemains(t.Context(), d, Retention{Period: time.Hour}, remains, func(context.Context) (string, error) { return other, nil }))
	b.restart()
	if directory, elsewhere, _ := b.Part(d.ID, "0"); !elsewhere || !strings.HasPrefix(directory, other) || b.read(d.ID, "0") != "rows" {
		t.Fatalf("the part is in %s", directory)
	}
	b.room = -1
	b.MakeRoom(t.Context(), other, 0)
	if left, _ := os.ReadDir(other); len(left) > 0 || b.read(near, VolumePart) != "near" {
		t.Errorf("left on the full disk: %v; on the other: %q", left, b.contents())
	}
}

// The launcher may be killed after any call: kept data is never lost, and everything else is
// erased.
func TestRandomHistories(t *testing.T) {
	for seed := range uint64(5) {
		b, random, kept := newBench(t), rand.New(rand.NewPCG(seed, 0)), map[string]string{}
		var order []string
		for range 30 {
			switch action := random.IntN(5); {
			case action < 2:
				text := uuid.NewString()
				order = append(order, b.deleteVolume(text, time.Hour))
				kept[order[len(order)-1]] = text
			case action == 2 && len(order) > 0:
				at := random.IntN(len(order))
				require.NoError(t, b.Purge(order[at]))
				order = slices.Delete(order, at, at+1)
			case action == 3 && b.evict(b.root, nil):
				order = order[1:]
			default:
				b.restart()
			}
		}
		var want []string
		for _, id := range order {
			want = append(want, b.read(id, VolumePart))
			if want[len(want)-1] != kept[id] {
				t.Fatalf("seed %d: deletion %s has other data", seed, id)
			}
		}
		slices.Sort(want)
		b.has(want...)
	}
}

func TestNothingIsErasedInVain(t *testing.T) {
	b := newBench(t)
	b.deleteVolume("1", time.Hour)
	b.statfs = func(string) (space, error) { return space{Size: 100 << 30, Free: 30 << 30}, nil }
	b.MakeRoom(t.Context(), b.root, 60<<30)
	b.has("1")
}

// A launcher must start on a full disk, where it cannot create a directory.
func TestOpenWritesNothing(t *testing.T) {
	b := newBench(t)
	require.NoError(t, b.Purge(uuid.NewString()))
	if found, err := os.ReadDir(filepath.Join(b.root, "volumes")); len(found) > 0 || err != nil {
		t.Errorf("found %v, %v", found, err)
	}
}

func TestRemoveErasesAnnexes(t *testing.T) {
	b := newBench(t)
	part := filepath.Join(b.directory, newEntry(uuid.NewString(), Retention{Period: time.Hour}).name(), "0")
	require.NoError(t, errors.Join(os.MkdirAll(filepath.Dir(part), 0o700), os.Symlink(b.write(filepath.Join(b.root, "annex"), "rows"), part)))
	require.NoError(t, Remove(filepath.Join(b.root, "volumes")))
	b.has()
}

func TestLinkedImageIsNeededUntilItsDiskIsErased(t *testing.T) {
	b := newBench(t)
	d, base, overlay := deletionOf(uuid.NewString()), filepath.Join(b.root, "base"), filepath.Join(b.root, "overlay")
	d.Subject.Instance.Image = &cluster.ImageContent{Digest: "digest"}
	require.NoError(t, errors.Join(os.Symlink(filepath.Join(b.root, "cached"), base), os.WriteFile(overlay, nil, 0o600)))
	files := []storage.RemainingFile{{Path: base, Kind: storage.RemainingQcow2Base}, {Path: overlay, Kind: storage.RemainingOverlay}}
	require.NoError(t, b.DiscardRemains(t.Context(), d, Retention{Period: time.Hour}, []storage.Remains{{Role: cluster.PartRootDisk, Files: files}}, nil))
	for range 2 {
		if !b.NeedsImage("digest") || b.NeedsImage("other") {
			t.Fatal("the wrong image is needed")
		}
		b.restart()
	}
	if require.NoError(t, b.Purge(d.ID)); b.NeedsImage("digest") {
		t.Error("a purged disk needs its image")
	}
}
