package worker

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/cluster/node/data/restic/restictest"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/internal/require"
)

// backupNode is a captureNode with restic and a repository.
type backupNode struct {
	*captureNode
	repository task.Repository
}

func newBackupNode(t *testing.T, directory string, instances ...string) backupNode {
	n := backupNode{newCaptureNode(t, directory, instances...), restictest.Directory(t)}
	n.worker.config.Restic, n.worker.config.Instances = restictest.Runner(t), t.TempDir()
	return n
}

func (n backupNode) run(request task.Request) (task.Result, error) {
	return n.worker.Run(n.t.Context(), n.captureNode, request, func(cluster.CopyProgress) {})
}

func (n backupNode) backUp(id string) (task.Result, error) {
	return n.run(task.Request{Backup: &task.Backup{Repository: n.repository, Capture: n.what, Manifest: task.Manifest{ID: id, Name: "nightly"}}})
}

func (n backupNode) maintain(request task.Maintain) task.Result {
	n.t.Helper()
	request.Repository = n.repository
	result, err := n.run(task.Request{Maintain: &request})
	require.NoError(n.t, err)
	return result
}

func (n backupNode) download(part cluster.Part) (storage.Place, error) {
	directory := n.t.TempDir()
	return local.PlaceIn(directory, part.Content), n.job("").fetchBackup(n.t.Context(), n.repository, part, directory)
}

func (n backupNode) count(pattern string) int {
	found, _ := filepath.Glob(pattern)
	return len(found)
}

func (n backupNode) snapshots() int { return n.count(n.repository.Address + "/snapshots/*") }

func (n backupNode) staged() int { return n.count(n.directory + "/.staging/*") }

func noise(size int) []byte {
	data := make([]byte, size)
	rand.Read(data)
	return data
}

func TestLifeOfABackup(t *testing.T) {
	t.Parallel()
	n, rows, first, second := newBackupNode(t, t.TempDir()), noise(1<<20), uuid.NewString(), uuid.NewString()
	n.what.Volumes = n.what.Volumes[:1]
	require.NoError(t, errors.Join(os.WriteFile(n.places[0]+"/rows", rows, 0o600), os.Chown(n.places[0], 999, 999), os.Chmod(n.places[0], 0o700)))
	one, err := n.backUp(first)
	require.NoError(t, err)
	_, err = n.backUp(second)
	require.NoError(t, err)
	two, err := n.backUp(second) // its result was lost
	require.NoError(t, err)
	if one.Stored < 1<<20 || two.Stored > one.Stored/100 || two.Parts[0].Bytes != 1<<20 {
		t.Errorf("backed up %+v and then %+v", one, two)
	}
	listed := n.maintain(task.Maintain{List: true, Known: []string{first}}).Manifests
	if len(listed) != 2 || listed[0].Snapshot != two.Manifest || !slices.Equal(listed[0].Parts, two.Parts) || !listed[0].Taken.Equal(two.Taken) ||
		listed[1].ID != first || listed[1].Snapshot != one.Manifest || listed[1].Version != 0 {
		t.Errorf("listed %+v", listed)
	}

	// This is the stored format, and what the manual tells users of restic.
	var manifest struct {
		Version  int
		ID, Name string
	}
	bare := func(args ...string) []byte {
		return restictest.Run(t, n.repository.Address, append(args, "--no-lock")...)
	}
	require.NoError(t, json.Unmarshal(bare("dump", "--tag", "part=manifest,backup="+first, "latest", "manifest.json"), &manifest))
	if manifest.Version != 1 || manifest.ID != first || manifest.Name != "nightly" || !bytes.Equal(bare("dump", "--tag", "volume=data", "latest", "files/rows"), rows) {
		t.Errorf("restic alone reads the manifest %+v, or other rows", manifest)
	}

	result := n.maintain(task.Maintain{Forget: []string{second, uuid.NewString()}, Prune: true, VerifyPercent: 100, List: true})
	if len(result.Manifests) != 1 || result.Manifests[0].ID != first || result.Damage != "" || n.snapshots() != 2 {
		t.Errorf("%d snapshots are left, and %+v", n.snapshots(), result)
	}
	place, err := n.download(result.Manifests[0].Parts[0])
	require.NoError(t, err)
	root, err := os.Stat(place.Directory)
	if got, _ := os.ReadFile(place.Directory + "/rows"); err != nil || root.Mode().Perm() != 0o700 || !bytes.Equal(got, rows) {
		t.Errorf("restored %d bytes in %v, %v", len(got), root, err)
	}
	packs, _ := filepath.Glob(n.repository.Address + "/data/*/*")
	for _, pack := range packs {
		require.NoError(t, os.Remove(pack))
	}
	if result := n.maintain(task.Maintain{VerifyPercent: 5, List: true}); result.Damage == "" || len(result.Manifests) != 1 || result.Manifests[0].Version != 0 {
		t.Errorf("a repository without data: %+v", result)
	}
}

func TestBackupOfADisk(t *testing.T) {
	t.Parallel()
	require.QEMU(t)
	n, id := newBackupNode(t, t.TempDir()), uuid.NewString()
	content := slices.Concat(noise(1<<20), make([]byte, 7<<20))
	require.NoError(t, n.worker.config.Volumes.Create(t.Context(), storage.Volume{ID: id, Content: cluster.ContentDisk, SizeMiB: 8}, storage.Origin{}))
	original, err := n.worker.config.Volumes.Find(t.Context(), id)
	require.NoError(t, errors.Join(err, disk.Import(t.Context(), bytes.NewReader(content), 8<<20, original.File.Path)))
	n.what.Volumes = []cluster.Part{{Role: cluster.PartVolume, Volume: id, Name: "disk", Content: cluster.ContentDisk, SizeMiB: 8}}
	result, err := n.backUp(uuid.NewString())
	require.NoError(t, err)
	n.wantNoCopies()
	part := result.Parts[0]
	place, err := n.download(part)
	var restored bytes.Buffer
	require.NoError(t, errors.Join(err, disk.Export(t.Context(), place.File, &restored)))
	if bare := restictest.Run(t, n.repository.Address, "--no-lock", "dump", part.ID, "disk.raw"); !bytes.Equal(restored.Bytes(), content) || !bytes.Equal(bare, content) {
		t.Errorf("restored %d other bytes, and restic alone %d", restored.Len(), len(bare))
	}
	for name, forge := range map[string]func(*cluster.Part){
		"fewer bytes":    func(p *cluster.Part) { p.Bytes /= 2 },
		"more bytes":     func(p *cluster.Part) { p.Bytes, p.SizeMiB = 9<<20, 9 },
		"a small volume": func(p *cluster.Part) { p.SizeMiB = 7 },
		"unmeasured":     func(p *cluster.Part) { p.Bytes, p.Content = restic.Unmeasured, cluster.ContentFiles },
	} {
		forged := part
		forge(&forged)
		if place, err := n.download(forged); !errors.Is(err, restic.ErrDamaged) || n.count(place.File.Path+place.Directory) > 0 {
			t.Errorf("%s: got %v, or a file", name, err)
		}
	}
}

func TestLiveBackup(t *testing.T) {
	t.Parallel()
	n := newBackupNode(t, t.TempDir(), "a")
	n.what.Options["a"] = cluster.SnapshotOptions{Before: []string{"dump"}, After: []string{"undump"}, Pause: new(false)}
	result, err := n.backUp(uuid.NewString())
	require.NoError(t, err)
	if got := strings.Join(n.calls, ", "); got != "dump a, undump a, release" || n.staged() > 0 || len(result.Parts) != 2 {
		t.Fatalf("calls: %s; %d staging copies; parts %v", got, n.staged(), result.Parts)
	}
	place, err := n.download(result.Parts[0])
	if dump, _ := os.ReadFile(place.Directory + "/dump"); err != nil || string(dump) != "rows" {
		t.Errorf("restored %q, %v", dump, err)
	}
}

// Tests that free a filled disk are not parallel: a forked process would hold the filler open.
func TestFailedBackupIsNotListed(t *testing.T) {
	n := newBackupNode(t, t.TempDir(), "a")
	n.repository.Address = t.TempDir()
	if _, err := n.backUp(uuid.NewString()); !errors.Is(err, restic.ErrNoRepository) || len(n.calls) > 0 {
		t.Errorf("a missing mount: %v, after the calls %v", err, n.calls)
	}
	var fill func(int64) func()
	n.repository.Address, fill = require.Disk(t, 4<<20)
	restictest.Initialize(t, n.repository.Address)
	free := fill(512 << 10)
	require.NoError(t, os.WriteFile(n.places[1]+"/large", noise(1<<20), 0o600))
	if _, err := n.backUp(uuid.NewString()); !errors.Is(err, restic.ErrFull) || n.snapshots() != 1 || n.staged() != 2 {
		t.Fatalf("got %v, %d snapshots and %d staging copies", err, n.snapshots(), n.staged())
	}
	free()

	// Pruning must keep a user's own snapshot, and another cluster.Repository's unfinished backup.
	restictest.Run(t, n.repository.Address, "backup", "--host", restic.Host, n.places[0])
	repository, err := n.job("").repository(n.repository)
	require.NoError(t, err)
	_, err = repository.BackupStream(t.Context(), diskName, 1, []string{"backup=" + uuid.NewString(), "owner=other"}, func(_ context.Context, w io.Writer) error {
		_, err := io.WriteString(w, "1")
		return err
	}, nil)
	require.NoError(t, err)
	if result := n.maintain(task.Maintain{Prune: true, List: true}); len(result.Manifests) > 0 || n.snapshots() != 2 {
		t.Errorf("listed %+v, and %d snapshots are left", result.Manifests, n.snapshots())
	}
}

func TestStagingCopiesAreACache(t *testing.T) {
	small, fill := require.Disk(t, 16<<20)
	n := newBackupNode(t, small+"/volumes")
	n.what.Instance, n.own = uuid.NewString(), []driver.OwnData{{Role: cluster.PartImageVolume, Target: "/var/lib/db", Place: storage.Place{Directory: t.TempDir()}}}
	n.instances = []string{n.what.Instance}
	instance := filepath.Join(n.worker.config.Instances, n.what.Instance)
	require.NoError(t, errors.Join(os.Mkdir(instance, 0o700), os.WriteFile(n.places[0]+"/rows", noise(3<<20), 0o600)))
	_, err := n.backUp(uuid.NewString())
	require.NoError(t, err)
	want := func(when string, copies int) {
		t.Helper()
		if n.worker.sweepStaging(false); n.staged() != copies {
			t.Fatalf("%s: %d staging copies, want %d", when, n.staged(), copies)
		}
	}
	want("after a backup", 3)
	require.NoError(t, os.Remove(instance))
	want("without the instance", 2)
	require.NoError(t, n.worker.config.Volumes.Delete(t.Context(), n.what.Volumes[1].Volume))
	want("without a volume", 1)

	n.what.Volumes, n.what.Instance, n.instances = n.what.Volumes[:1], "", nil
	free := fill(1 << 20)
	release, err := n.worker.staged.Lock(t.Context(), n.what.Volumes[0].Volume)
	require.NoError(t, err)
	want("short, but in use", 1)
	release()
	want("short", 0)
	if _, err := n.backUp(uuid.NewString()); !diskIsFull(err) || n.staged() > 0 {
		t.Errorf("a full node: %v, and %d staging copies", err, n.staged())
	}
	free()

	result, err := n.backUp(uuid.NewString())
	require.NoError(t, err)
	defer fill(3 << 20)()
	target := small + "/target"
	require.NoError(t, os.Mkdir(target, 0o700))
	if err := n.job("").fetchBackup(t.Context(), n.repository, result.Parts[0], target); !diskIsFull(err) || n.count(target+"/*") > 0 {
		t.Errorf("a restore without room: %v", err)
	}
	if _, err := n.run(task.Request{Snapshot: &task.Snapshot{ID: uuid.NewString(), Capture: n.what}}); err != nil || n.staged() > 0 {
		t.Errorf("a snapshot that needs the room: %v, and %d staging copies", err, n.staged())
	}
}

func TestWayBackFromDamage(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	n, rows := newBackupNode(t, t.TempDir()), noise(1<<20)
	n.what.Volumes = n.what.Volumes[:1]
	require.NoError(t, os.WriteFile(n.places[0]+"/rows", rows, 0o600))
	first, err := n.backUp(uuid.NewString())
	require.NoError(t, err)
	packs, _ := filepath.Glob(n.repository.Address + "/data/*/*")
	for _, pack := range packs {
		if data, _ := os.ReadFile(pack); len(data) > len(rows) {
			clear(data[1000:1050])
			require.NoError(t, os.WriteFile(pack, data, 0o600))
		}
	}
	later, err := n.backUp(uuid.NewString())
	require.NoError(t, err)
	if _, err := n.download(later.Parts[0]); cluster.CauseOf(err) != cluster.CauseDamage || n.maintain(task.Maintain{VerifyPercent: 100}).Damage == "" {
		t.Errorf("a backup that shares damaged data: %v", err)
	}

	n.repository = restictest.Directory(t)
	fresh, err := n.backUp(uuid.NewString())
	require.NoError(t, err)
	place, err := n.download(fresh.Parts[0])
	if got, _ := os.ReadFile(place.Directory + "/rows"); err != nil || !bytes.Equal(got, rows) {
		t.Errorf("from a new repository: %d bytes, %v", len(got), err)
	}
	result := n.maintain(task.Maintain{VerifyPercent: 100, Expect: []string{fresh.Manifest, fresh.Parts[0].ID[:8], first.Manifest}})
	if result.Damage != "" || !slices.Equal(result.Missing, []string{first.Manifest}) {
		t.Errorf("verified %+v", result)
	}
	if _, err := n.download(first.Parts[0]); cluster.CauseOf(err) != cluster.CauseDamage {
		t.Errorf("a missing snapshot: %v", err)
	}
}

func TestBackupWarnsOfWhatItAlters(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	n := newBackupNode(t, t.TempDir())
	odd := n.places[0]
	require.NoError(t, errors.Join(os.Symlink("bad\xff", odd+"/link"), os.WriteFile(odd+"/sparse", nil, 0o600), os.Truncate(odd+"/sparse", 64<<20)))
	require.NoError(t, errors.Join(os.WriteFile(n.places[1]+"/plain", noise(100), 0o600), os.Symlink("plain", n.places[1]+"/link")))
	want := []string{"64 MiB of holes"}
	if unix.Setxattr(odd+"/sparse", "trusted.note", []byte("x"), 0) == nil {
		want = append(want, `trusted.* or not in UTF-8 are not preserved, such as on "sparse" (1 files`)
	}
	result, err := n.backUp(uuid.NewString())
	require.NoError(t, err)
	place, err := n.download(result.Parts[0])
	require.NoError(t, err)
	if target, _ := os.Readlink(place.Directory + "/link"); target != "bad\xff" {
		want = append(want, `not UTF-8, such as "link"`)
	}
	for _, text := range want {
		if all := strings.Join(result.Warnings, "\n"); !strings.Contains(all, text) || strings.Contains(all, "volume log") {
			t.Errorf("want %q only of volume data, got\n%s", text, all)
		}
	}
}
