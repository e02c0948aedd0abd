package worker

//test:tier push

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// restoreNode is a node with one container, which has two volumes and the VOLUME /db. Each of the
// three has the file "day". request restores a snapshot of monday, and it is tuesday.
type restoreNode struct {
	driver.Driver
	t       *testing.T
	worker  *Worker
	own     string
	status  driver.Condition
	request task.Restore
	volumes []string
}

func (n *restoreNode) Kind() cluster.Kind { return cluster.KindContainer }

func (n *restoreNode) Hold(context.Context, string, []string) ([]driver.Held, func(), error) {
	return []driver.Held{{ID: n.request.Instance, Name: "db", Driver: n, Running: n.status == driver.Running}}, func() {}, nil
}

func (n *restoreNode) Status(context.Context, string) (driver.Status, error) {
	return driver.Status{Condition: n.status}, nil
}

func (n *restoreNode) OwnData(context.Context, string) ([]driver.OwnData, error) {
	return []driver.OwnData{{Role: cluster.PartImageVolume, Target: "/db", Place: storage.Place{Directory: n.own}}}, nil
}

func (n *restoreNode) Adopt(_ context.Context, _ string, data driver.OwnData) error {
	return errors.Join(os.RemoveAll(n.own), os.Rename(data.Place.Directory, n.own))
}

func newRestoreNode(t *testing.T) *restoreNode {
	volumes, err := local.Open(t.TempDir())
	n := &restoreNode{t: t, own: t.TempDir(), status: driver.Created, volumes: []string{uuid.NewString(), uuid.NewString()}}
	n.ok(err)
	t.Cleanup(func() { volumes.Close() })
	n.worker = New(Config{Volumes: volumes})
	n.request = task.Restore{ID: uuid.NewString(), Instance: uuid.NewString(), Source: cluster.RestoreSource{Snapshot: uuid.NewString()}}
	capture := task.Capture{Instance: n.request.Instance}
	for _, id := range n.volumes {
		n.ok(volumes.Create(t.Context(), storage.Volume{ID: id, Content: cluster.ContentFiles}, storage.Origin{}))
		capture.Volumes = append(capture.Volumes, cluster.Part{Role: cluster.PartVolume, Volume: id, Content: cluster.ContentFiles})
	}
	n.write("monday")
	taken, err := n.run(task.Request{Snapshot: &task.Snapshot{ID: n.request.Source.Snapshot, Capture: capture}})
	n.ok(err)
	n.request.Parts = taken.Parts
	n.write("tuesday")
	return n
}

func (n *restoreNode) ok(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *restoreNode) run(request task.Request) (task.Result, error) {
	return n.worker.Run(n.t.Context(), n, request, func(cluster.CopyProgress) {})
}

func (n *restoreNode) restore() error {
	_, err := n.run(task.Request{Restore: &n.request})
	return err
}

func (n *restoreNode) files() (names []string) {
	for _, id := range n.volumes {
		place, err := n.worker.config.Volumes.Find(n.t.Context(), id)
		n.ok(err)
		names = append(names, filepath.Join(place.Directory, "day"))
	}
	return append(names, filepath.Join(n.own, "day"))
}

func (n *restoreNode) write(day string) {
	for _, name := range n.files() {
		n.ok(os.WriteFile(name, []byte(day), 0o600))
	}
}

func (n *restoreNode) expect(volumes, own string) {
	n.t.Helper()
	var got []string
	for _, name := range n.files() {
		day, _ := os.ReadFile(name)
		got = append(got, string(day))
	}
	if want := []string{volumes, volumes, own}; !slices.Equal(got, want) {
		n.t.Fatalf("the parts have %q, want %q", got, want)
	}
}

func (n *restoreNode) collect(request task.Collect) task.Stock {
	result, err := n.run(task.Request{Collect: &request})
	n.ok(err)
	return result.Stock
}

func TestRepeatedRestoreKeepsNewerWrites(t *testing.T) {
	n := newRestoreNode(t)
	n.ok(n.restore())
	n.expect("monday", "monday")
	n.write("wednesday")
	n.status = driver.Running
	n.ok(n.restore())
	n.expect("wednesday", "wednesday")
	if stock := n.collect(task.Collect{}); len(stock.Snapshots) != 1 || len(stock.Restores)+len(stock.Instances) > 0 {
		t.Errorf("the node has %+v", stock)
	}
}

func TestFailedRestoreChangesNothing(t *testing.T) {
	for class, spoil := range map[error]func(*restoreNode){
		cluster.ErrConflict: func(n *restoreNode) { n.status = driver.Running },
		cluster.ErrNotFound: func(n *restoreNode) { n.request.Parts[2].ID = "missing" },
		cluster.ErrInvalid:  func(n *restoreNode) { n.request.Parts[1].Volume = "../x" },
	} {
		n := newRestoreNode(t)
		spoil(n)
		if err := n.restore(); !errors.Is(err, class) || task.IsInterrupted(err) {
			t.Errorf("the error is %v, want %v", err, class)
		}
		n.expect("tuesday", "tuesday")
		if stock := n.collect(task.Collect{}); len(stock.Restores)+len(stock.Instances) > 0 {
			t.Errorf("the node has %+v", stock)
		}
	}
}

func TestCrashInCommitIsCompleted(t *testing.T) {
	for moved := range 4 {
		n := newRestoreNode(t)
		j := job{Config: n.worker.config, worker: n.worker, host: n, report: func(cluster.CopyProgress) {}}
		staging, err := n.worker.areaOf(restoresArea, n.request.ID)
		n.ok(err)
		record, err := j.stage(t.Context(), n.request, staging)
		n.ok(errors.Join(err, statefile.WriteJSON(filepath.Join(staging, journalFile), record, false)))
		n.expect("tuesday", "tuesday")
		record.Parts = record.Parts[:moved]
		n.ok(n.worker.commitLocal(record, staging))

		n.ok(n.worker.FinishRestores())
		n.expect("monday", "tuesday")
		n.status = driver.Running
		if err := n.restore(); !task.IsInterrupted(err) {
			t.Fatalf("a restore that has changed data fails with %v", err)
		}
		n.status, n.request.Source.Snapshot = driver.Created, uuid.NewString() // it no longer needs its source
		n.ok(n.restore())
		n.expect("monday", "monday")
	}
}

func TestOwnDataWaitsForItsInstance(t *testing.T) {
	n := newRestoreNode(t)
	n.status = driver.Absent
	n.ok(n.restore())
	n.expect("monday", "tuesday")
	snapshot := task.Request{Snapshot: &task.Snapshot{ID: uuid.NewString(), Capture: task.Capture{Instance: n.request.Instance}}}
	n.status = driver.Created
	if _, err := n.run(snapshot); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("a snapshot without the waiting data: %v", err)
	}
	n.ok(n.worker.Adopt(t.Context(), n, n.request.Instance))
	n.expect("monday", "monday")
	n.write("wednesday")
	n.ok(n.worker.Adopt(t.Context(), n, n.request.Instance))
	n.expect("wednesday", "wednesday")

	n.request.ID, n.status = uuid.NewString(), driver.Absent
	n.ok(n.restore())
	if waiting := n.collect(task.Collect{}).Instances; len(waiting) != 1 || len(n.collect(task.Collect{Instances: waiting}).Instances) > 0 {
		t.Errorf("the data for %v is not collected", waiting)
	}
}

// absent is the host of a node on which no instance has started.
type absent struct{}

func (absent) Hold(_ context.Context, instance string, _ []string) ([]driver.Held, func(), error) {
	if instance != "" {
		return nil, nil, cluster.ErrNotFound
	}
	return nil, func() {}, nil
}

func TestWaitingDataIsCopied(t *testing.T) {
	n := newRestoreNode(t)
	n.status = driver.Absent
	n.ok(n.restore())
	request := task.Snapshot{ID: uuid.NewString(), Capture: task.Capture{Instance: n.request.Instance, Volumes: n.request.Parts[:2]}}
	result, err := n.worker.Run(t.Context(), absent{}, task.Request{Snapshot: &request}, func(cluster.CopyProgress) {})
	if err != nil || len(result.Parts) != 3 || result.Parts[2].Target != "/db" {
		t.Fatalf("got %+v, %v", result, err)
	}
	if day, err := os.ReadFile(filepath.Join(n.worker.config.Volumes.AreaPath(snapshotsArea), request.ID, result.Parts[2].ID, "files/day")); string(day) != "monday" {
		t.Errorf("the snapshot has %q, %v", day, err)
	}

	request.ID = uuid.NewString()
	_, err = n.worker.Run(t.Context(), absent{}, task.Request{Snapshot: &request}, func(p cluster.CopyProgress) {
		if p.Step == "writing the copy to disk" {
			n.ok(n.worker.Adopt(t.Context(), n, n.request.Instance))
		}
	})
	if !errors.Is(err, errAdopted) {
		t.Errorf("the instance starts during the copy: %v", err)
	}
}

func TestWaitingRootDiskIsCopied(t *testing.T) {
	require.QEMU(t)
	n, content := newRestoreNode(t), noise(1<<20)
	staged, err := n.worker.config.Volumes.Stage()
	n.ok(errors.Join(err, disk.Import(t.Context(), bytes.NewReader(content), 1<<20, local.PlaceIn(staged, cluster.ContentDisk).File.Path)))
	n.ok(n.worker.await(n.request.Instance, cluster.Part{Role: cluster.PartRootDisk, Content: cluster.ContentDisk}, staged))
	request := task.Snapshot{ID: uuid.NewString(), Capture: task.Capture{Instance: n.request.Instance}}
	result, err := n.worker.Run(t.Context(), absent{}, task.Request{Snapshot: &request}, func(cluster.CopyProgress) {})
	if err != nil || len(result.Parts) != 1 || result.Parts[0].Role != cluster.PartRootDisk {
		t.Fatalf("got %+v, %v", result, err)
	}
	var copied bytes.Buffer
	directory := filepath.Join(n.worker.config.Volumes.AreaPath(snapshotsArea), request.ID, result.Parts[0].ID)
	if n.ok(disk.Export(t.Context(), local.PlaceIn(directory, cluster.ContentDisk).File, &copied)); !bytes.Equal(copied.Bytes(), content) {
		t.Error("the copy differs")
	}
}

func TestStagingCopyGoesWithReplacedData(t *testing.T) {
	n := newRestoreNode(t)
	n.worker.config.Instances = t.TempDir()
	n.ok(os.Mkdir(filepath.Join(n.worker.config.Instances, n.request.Instance), 0o700))
	for _, id := range append([]string{n.request.Instance}, n.volumes...) {
		n.ok(os.MkdirAll(filepath.Join(n.worker.config.Volumes.AreaPath(stagingArea), id), 0o700))
	}
	expired := func() (ids []string) {
		_, entries := n.worker.stagingEntries()
		for _, entry := range entries {
			if time.Since(entry.ModTime()) > maxStagingAge {
				ids = append(ids, entry.Name())
			}
		}
		return ids
	}
	n.request.Parts = n.request.Parts[1:]
	n.ok(n.restore())
	if ids := expired(); len(ids) != 2 || slices.Contains(ids, n.volumes[0]) {
		t.Errorf("the copies of %v have expired", ids)
	}
	n.collect(task.Collect{Staged: n.volumes[:1]})
	if n.worker.sweepStaging(false); len(n.collect(task.Collect{}).Staged) > 0 {
		t.Error("a copy has stayed")
	}
}
