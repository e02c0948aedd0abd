package worker

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/internal/require"
)

// captureNode is a worker with two volumes, and the host and the driver of instances that share
// them.
type captureNode struct {
	driver.Driver
	t         *testing.T
	directory string
	worker    *Worker
	what      task.Capture
	places    []string
	instances []string
	own       []driver.OwnData
	frozen    sync.Mutex                  // locked while instance a is paused
	onPause   func(context.Context) error // may be nil

	mu    sync.Mutex
	calls []string
}

func newCaptureNode(t *testing.T, directory string, instances ...string) *captureNode {
	volumes, err := local.Open(directory)
	require.NoError(t, err)
	t.Cleanup(func() { volumes.Close() })
	n := &captureNode{t: t, directory: directory, worker: New(Config{Volumes: volumes}), instances: instances}
	n.what.Options = map[string]cluster.SnapshotOptions{}
	for _, name := range []string{"data", "log"} {
		id := uuid.NewString()
		require.NoError(t, volumes.Create(t.Context(), storage.Volume{ID: id, Content: cluster.ContentFiles}, storage.Origin{}))
		place, err := volumes.Find(t.Context(), id)
		require.NoError(t, err)
		n.places = append(n.places, place.Directory)
		n.what.Volumes = append(n.what.Volumes, cluster.Part{Role: cluster.PartVolume, Volume: id, Name: name, Content: cluster.ContentFiles})
	}
	return n
}

func (n *captureNode) note(call string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.calls = append(n.calls, call)
}

func (n *captureNode) Hold(context.Context, string, []string) (held []driver.Held, release func(), err error) {
	for _, id := range n.instances {
		held = append(held, driver.Held{ID: id, Name: id, Driver: n, Running: true, Guard: &captureGuard{node: n, id: id}})
	}
	return held, func() { n.note("release") }, nil
}

func (n *captureNode) Kind() cluster.Kind { return cluster.KindContainer }

func (n *captureNode) OwnData(context.Context, string) ([]driver.OwnData, error) { return n.own, nil }

func (n *captureNode) Adopt(context.Context, string, driver.OwnData) error { return cluster.ErrInvalid }

func (n *captureNode) Exec(ctx context.Context, id string, e driver.Execution) (int, error) {
	n.note(e.Command[0] + " " + id)
	switch e.Command[0] {
	case "dump":
		return 0, os.WriteFile(n.places[0]+"/dump", []byte("rows"), 0o600)
	case "undump":
		return 0, errors.Join(ctx.Err(), os.Remove(n.places[0]+"/dump"))
	case "fail":
		io.WriteString(e.Stderr, strings.Repeat("noise ", 1<<16)+"no such table")
		return 3, nil
	}
	return 0, ctx.Err()
}

type captureGuard struct {
	node   *captureNode
	id     string
	paused bool
}

func (g *captureGuard) SuspendChecks() func() { return func() {} }

func (g *captureGuard) Defer([]string) error { return nil }

func (g *captureGuard) Pause(ctx context.Context) error {
	if g.node.note("pause " + g.id); g.id == "a" {
		g.node.frozen.Lock()
	}
	if g.paused = true; g.node.onPause != nil {
		return g.node.onPause(ctx)
	}
	return nil
}

func (g *captureGuard) Resume(ctx context.Context) error {
	if g.paused {
		if g.node.note("resume " + g.id); g.id == "a" {
			g.node.frozen.Unlock()
		}
	}
	return ctx.Err()
}

func (n *captureNode) job(tenant string) job {
	return job{Config: n.worker.config, worker: n.worker, host: n, tenant: tenant, report: func(cluster.CopyProgress) {}}
}

// fetch returns the directories of a snapshot's parts, as a restore gets them.
func (n *captureNode) fetch(id string, parts []cluster.Part) (directories []string) {
	n.t.Helper()
	for _, part := range parts {
		directory := n.t.TempDir()
		require.NoError(n.t, n.job("t").fetchSnapshot(n.t.Context(), id, cluster.Part{ID: part.ID, Content: part.Content}, directory))
		directories = append(directories, directory+"/files")
	}
	return directories
}

func (n *captureNode) wantNoCopies() {
	n.t.Helper()
	staged, _ := filepath.Glob(n.directory + "/.new-*")
	kept, _ := filepath.Glob(n.directory + "/.snapshots/*")
	if len(staged)+len(kept) > 0 {
		n.t.Errorf("left behind: %v %v", staged, kept)
	}
}

// TestSnapshotsArePrefixes numbers writes across two volumes: through mmap, and as new files.
func TestSnapshotsArePrefixes(t *testing.T) {
	n := newCaptureNode(t, t.TempDir(), "a")
	require.NoError(t, os.WriteFile(n.places[0]+"/counter", make([]byte, 8), 0o600))
	file, err := os.OpenFile(n.places[0]+"/counter", os.O_RDWR, 0)
	require.NoError(t, err)
	defer file.Close()
	counter, err := unix.Mmap(int(file.Fd()), 0, 8, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	require.NoError(t, err)
	defer unix.Munmap(counter)
	const window = 20
	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for i := 1; ctx.Err() == nil; i++ {
			n.frozen.Lock()
			binary.BigEndian.PutUint64(counter, uint64(i))
			os.WriteFile(fmt.Sprintf("%s/%09d", n.places[1], i), nil, 0o600)
			os.Remove(fmt.Sprintf("%s/%09d", n.places[1], i-window))
			n.frozen.Unlock()
		}
	})
	for range 4 {
		id := uuid.NewString()
		result, err := n.job("t").snapshot(t.Context(), task.Snapshot{ID: id, Capture: n.what})
		require.NoError(t, err)
		n.frozen.Lock() // only to spare the disk
		copies := n.fetch(id, result.Parts)
		n.frozen.Unlock()
		value, err := os.ReadFile(copies[0] + "/counter")
		require.NoError(t, err)
		var want []string
		for i := int(binary.BigEndian.Uint64(value)); i > 0 && len(want) < window; i-- {
			want = slices.Insert(want, 0, fmt.Sprintf("%s/%09d", copies[1], i))
		}
		if got, _ := filepath.Glob(copies[1] + "/*"); !slices.Equal(got, want) {
			t.Fatalf("the log has %v, and the counter needs %v", got, want)
		}
	}
}

func TestLifeOfASnapshot(t *testing.T) {
	n, id, own := newCaptureNode(t, t.TempDir(), "a", "b"), uuid.NewString(), t.TempDir()
	require.NoError(t, errors.Join(os.WriteFile(own+"/row", []byte("one"), 0o600), unix.Mknod(own+"/socket", unix.S_IFSOCK|0o600, 0)))
	n.what.Instance, n.own = "a", []driver.OwnData{{Role: cluster.PartImageVolume, Target: "/db", Place: storage.Place{Directory: own}}}
	n.what.Options["a"] = cluster.SnapshotOptions{Before: []string{"dump"}, After: []string{"undump"}}
	n.what.Options["b"] = cluster.SnapshotOptions{After: []string{"fail"}}
	result, err := n.job("t").snapshot(t.Context(), task.Snapshot{ID: id, Capture: n.what})
	require.NoError(t, err)
	if got, want := strings.Join(n.calls, ", "), "release, dump a, pause a, pause b, resume a, resume b, fail b, undump a, release"; got != want {
		t.Errorf("calls: %s, want %s", got, want)
	}
	if len(result.Parts) != 3 || result.Parts[2].Bytes != 3 || result.Parts[2].SizeMiB != 1 || result.Pause == 0 || len(result.Warnings) != 2 {
		t.Fatalf("result: %+v", result)
	}
	require.NoError(t, os.WriteFile(own+"/row", []byte("two"), 0))
	again, err := n.job("t").snapshot(t.Context(), task.Snapshot{ID: id, Capture: n.what})
	if diff := cmp.Diff(result, again); err != nil || diff != "" {
		t.Errorf("a repetition: %v\n%s", err, diff)
	}
	copies := n.fetch(id, result.Parts)
	for name, want := range map[string]string{copies[0] + "/dump": "rows", copies[2] + "/row": "one"} {
		if got, err := os.ReadFile(name); string(got) != want {
			t.Errorf("%s has %q: %v", name, got, err)
		}
	}
	if err := n.job("other").fetchSnapshot(t.Context(), id, result.Parts[0], t.TempDir()); !errors.Is(err, cluster.ErrPermission) {
		t.Errorf("another tenant: %v", err)
	}
	for range 2 {
		require.NoError(t, n.job("t").deleteSnapshot(t.Context(), task.DeleteSnapshot{ID: id}))
	}
	if err := n.job("t").fetchSnapshot(t.Context(), id, result.Parts[0], t.TempDir()); !errors.Is(err, cluster.ErrNotFound) {
		t.Errorf("after the deletion: %v", err)
	}
	n.wantNoCopies()
}

func TestFailedSnapshotResumesAndLeavesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		options cluster.SnapshotOptions
		onPause func(ctx context.Context, cancel func()) error
		class   error
		says    string
		calls   string
	}{
		"before": {options: cluster.SnapshotOptions{Before: []string{"fail"}}, class: cluster.ErrConflict, says: "no such table", calls: "fail a"},
		"max_pause": {
			options: cluster.SnapshotOptions{MaxPause: cluster.Duration(time.Millisecond)},
			onPause: func(ctx context.Context, _ func()) error { <-ctx.Done(); return nil },
			class:   cluster.ErrTimeout, says: "raise snapshot.max_pause", calls: "pause a, pause b, resume a, resume b",
		},
		"cancelled": {
			onPause: func(_ context.Context, cancel func()) error { cancel(); return nil },
			class:   context.Canceled, calls: "pause a, pause b, resume a, resume b",
		},
		"pause": {
			onPause: func(context.Context, func()) error { return cluster.ErrUnavailable },
			class:   cluster.ErrUnavailable, says: "pause instance a", calls: "pause a, resume a",
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newCaptureNode(t, t.TempDir(), "a", "b")
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			c.options.After = []string{"after"}
			n.what.Options["a"], n.onPause = c.options, func(ctx context.Context) error { return c.onPause(ctx, cancel) }
			_, err := n.job("t").snapshot(ctx, task.Snapshot{ID: uuid.NewString(), Capture: n.what})
			if !errors.Is(err, c.class) || !strings.Contains(err.Error(), c.says) || len(err.Error()) > 500 {
				t.Errorf("got %v", err)
			}
			if got := strings.Join(n.calls, ", "); got != "release, "+c.calls+", after a, release" {
				t.Errorf("calls: %s", got)
			}
			n.wantNoCopies()
		})
	}
}

func TestCaptureWithoutAPause(t *testing.T) {
	n := newCaptureNode(t, t.TempDir(), "a")
	n.what.Options["a"] = cluster.SnapshotOptions{Before: []string{"dump"}, After: []string{"undump"}, Pause: new(false)}
	copies, _, err := n.job("t").capture(t.Context(), n.what, destination{live: func(_ context.Context, parts []copied) error {
		n.note("read")
		_, err := os.Stat(parts[0].place.Directory + "/dump")
		return err
	}})
	id := uuid.NewString()
	result, failure := n.job("t").snapshot(t.Context(), task.Snapshot{ID: id, Capture: n.what})
	require.NoError(t, errors.Join(err, failure))
	if got := strings.Join(n.calls, ", "); got != "dump a, read, undump a, release, release, dump a, undump a, release" || len(copies) > 0 {
		t.Errorf("calls: %s; copies: %v", got, copies)
	}
	_, err = os.Stat(n.fetch(id, result.Parts)[0] + "/dump")
	require.NoError(t, err)
}

func TestSnapshotLeavesAReserve(t *testing.T) {
	directory, _ := require.Disk(t, 20<<20)
	n := newCaptureNode(t, directory, "a")
	require.NoError(t, os.WriteFile(n.places[0]+"/table", make([]byte, 19<<19), 0o600)) // a second one would just fit
	if _, err := n.job("t").snapshot(t.Context(), task.Snapshot{ID: uuid.NewString(), Capture: n.what}); err != disk.ErrNoRoom {
		t.Errorf("got %v", err)
	}
	n.wantNoCopies()
}
