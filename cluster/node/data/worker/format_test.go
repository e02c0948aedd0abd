package worker

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic/restictest"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/internal/require"
)

var update = flag.Bool("update", false, "rewrite the sample repository; never do that after its version is released")

// The sample has two backups, because no instance has both directories and disks.
const (
	sampleRepository = "testdata/repository-1"
	sampleRows       = "the rows of a database\n"
)

var (
	sampleTime = time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC)
	sampleDisk = slices.Concat(bytes.Repeat([]byte("boot"), 128), make([]byte, 1<<20-1024), bytes.Repeat([]byte("last"), 128))
)

func TestBackupsOfVersion1(t *testing.T) {
	t.Parallel()
	if *update {
		writeSample(t)
	}
	n := newBackupNode(t, t.TempDir())
	n.repository.Address, n.repository.ReadOnly = t.TempDir(), true
	require.NoError(t, os.CopyFS(n.repository.Address, os.DirFS(sampleRepository)))
	listed := n.maintain(task.Maintain{List: true}).Manifests
	if len(listed) != 2 || listed[0].Name != "disk" || listed[1].Name != "directory" {
		t.Fatalf("listed %+v", listed)
	}
	var places []storage.Place
	for _, manifest := range listed {
		stored := restictest.Run(t, n.repository.Address, "--no-lock", "dump", manifest.Snapshot, "manifest.json")
		wantNothingLost(t, stored, manifest)
		if manifest.Version != 1 || len(manifest.Parts) != 1 || manifest.Parts[0].Volume != manifest.Subject.Volumes[0].ID {
			t.Fatalf("listed %+v", manifest)
		}
		_, err := n.run(task.Request{Restore: &task.Restore{ID: uuid.NewString(), Repository: &n.repository, Parts: manifest.Parts}})
		require.NoError(t, err)
		place, err := n.worker.config.Volumes.Find(t.Context(), manifest.Parts[0].Volume)
		require.NoError(t, err)
		places = append(places, place)
	}

	files := places[1].Directory
	var info unix.Stat_t
	rows, err := os.ReadFile(files + "/link")
	require.NoError(t, errors.Join(err, unix.Lstat(files+"/db/rows", &info)))
	if string(rows) != sampleRows || info.Uid != 999 || info.Gid != 998 || info.Mode != unix.S_IFREG|0o640 || info.Mtim.Nano() != sampleTime.UnixNano() {
		t.Errorf("restored %q with %+v", rows, info)
	}
	require.QEMU(t)
	var raw bytes.Buffer
	if err := disk.Export(t.Context(), places[0].File, &raw); err != nil || !bytes.Equal(raw.Bytes(), sampleDisk) {
		t.Errorf("restored a disk with %d other bytes: %v", raw.Len(), err)
	}
}

// wantNothingLost checks that a listed manifest has at least the values of the stored one.
func wantNothingLost(t *testing.T, stored []byte, listed task.Manifest) {
	t.Helper()
	var want, got any
	encoded, err := json.Marshal(listed)
	require.NoError(t, errors.Join(err, json.Unmarshal(stored, &want), json.Unmarshal(encoded, &got)))
	added := cmp.FilterPath(func(path cmp.Path) bool {
		_, inMap := path.Last().(cmp.MapIndex)
		old, _ := path.Last().Values()
		return inMap && !old.IsValid()
	}, cmp.Ignore())
	if diff := cmp.Diff(want, got, added); diff != "" {
		t.Errorf("the manifest of %s (-stored +listed):\n%s", listed.Name, diff)
	}
}

func writeSample(t *testing.T) {
	n := newBackupNode(t, t.TempDir())
	files, rows, volumes := n.places[0], n.places[0]+"/db/rows", n.worker.config.Volumes
	require.NoError(t, errors.Join(os.Mkdir(files+"/db", 0o755), os.WriteFile(rows, []byte(sampleRows), 0o640), os.Symlink("db/rows", files+"/link")))
	require.NoError(t, errors.Join(os.Chown(rows, 999, 998), os.Chtimes(rows, sampleTime, sampleTime)))
	diskPart := cluster.Part{Role: cluster.PartVolume, Volume: uuid.NewString(), Name: "disk", Content: cluster.ContentDisk, SizeMiB: 1}
	require.NoError(t, volumes.Create(t.Context(), storage.Volume{ID: diskPart.Volume, Content: cluster.ContentDisk, SizeMiB: 1}, storage.Origin{}))
	place, err := volumes.Find(t.Context(), diskPart.Volume)
	require.NoError(t, errors.Join(err, disk.Import(t.Context(), bytes.NewReader(sampleDisk), 1<<20, place.File.Path)))

	backUp := func(name string, part cluster.Part, subject cluster.Subject) {
		subject.Volumes[0].ID, subject.Volumes[0].Content = part.Volume, part.Content
		manifest := task.Manifest{ID: uuid.NewString(), Name: name, Subject: subject, Claimed: sampleTime}
		_, err := n.run(task.Request{Backup: &task.Backup{Repository: n.repository, Capture: task.Capture{Volumes: []cluster.Part{part}}, Manifest: manifest}})
		require.NoError(t, err)
	}
	var full cluster.Subject
	setAll(reflect.ValueOf(&full).Elem(), "")
	backUp("directory", n.what.Volumes[0], full)
	backUp("disk", diskPart, cluster.Subject{Volumes: []cluster.Volume{{Name: "disk", SizeMiB: 1}}})
	require.NoError(t, os.RemoveAll(sampleRepository))
	require.NoError(t, os.CopyFS(sampleRepository, os.DirFS(n.repository.Address)))
}

// setAll gives every field a value, so that JSON omits none. A string gets the name of its field.
func setAll(v reflect.Value, name string) {
	for _, sample := range []any{sampleTime, netip.MustParseAddr("192.0.2.1"), cluster.Duration(time.Minute), true} {
		if v.Type() == reflect.TypeOf(sample) {
			v.Set(reflect.ValueOf(sample))
			return
		}
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			setAll(v.Field(i), v.Type().Field(i).Name)
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		setAll(v.Elem(), name)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		setAll(v.Index(0), name)
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		setAll(key, name)
		setAll(value, name)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case reflect.String:
		v.SetString(name)
	default:
		v.Set(reflect.ValueOf(len(name)).Convert(v.Type()))
	}
}
