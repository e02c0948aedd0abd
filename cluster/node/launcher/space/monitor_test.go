package space

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/cluster/node/storage/trash"
	"github.com/ciaocloud/ciao/internal/require"
)

// node keeps a volume of 1 MiB, images and staging copies in subdirectories.
type node struct {
	directory string
	stopped   bool
}

func (n *node) Disks(context.Context) []string                           { return nil }
func (n *node) Directories(context.Context) map[string]string            { return nil }
func (n *node) TrimImages(short func(string) bool)                       { n.remove("/uploads", short) }
func (n *node) CollectImages(_ context.Context, short func(string) bool) { n.remove("/images", short) }
func (n *node) Staging() []string                                        { return []string{n.directory + "/staging"} }
func (n *node) DropStaging()                                             { os.RemoveAll(n.directory + "/staging") }
func (n *node) Stop(*Data, int64)                                        { n.stopped = true }

func (n *node) remove(cache string, short func(string) bool) {
	if short(n.directory) {
		os.RemoveAll(n.directory + cache)
	}
}

func (n *node) Data(context.Context, bool) []*Data {
	return []*Data{{ID: "log", Volume: true, Tenant: "green", SizeMiB: 1, Writers: []Writer{{"app", 1}}, Parts: []Part{{Path: n.directory + "/log", Copied: true}}}}
}

func TestOrderOfRelief(t *testing.T) {
	directory, _ := require.Disk(t, 60*mib) // short below 10 MiB; the trash evicts below 6, or 3
	ctx, n, id := t.Context(), &node{directory: directory}, uuid.NewString()
	volumes, err := local.Open(directory)
	require.NoError(t, err)
	defer volumes.Close()
	bin, err := trash.Open(volumes, nil)
	require.NoError(t, err)
	require.NoError(t, volumes.Create(ctx, storage.Volume{ID: id, Content: cluster.ContentFiles, SizeMiB: 1}, storage.Origin{}))
	_, err = bin.DiscardVolume(ctx, id, id, trash.Retention{Period: time.Hour})
	require.NoError(t, err)
	bin.SetTenant(id, "blue")
	bin, err = trash.Open(volumes, nil) // as the next launcher does
	require.NoError(t, err)
	m := &Monitor{Node: n, Volumes: directory, Copies: n, Trash: bin}
	bin.Protect(m.Protects)
	for k, step := range []struct {
		into string
		mib  int
		left string
	}{
		{"images", 2, "images app deleted"},
		{"staging", 8, "images staging app deleted"},
		{"log", 45, "staging app deleted"}, // below the trash's reserve before any survey
		{"log", 1, "app deleted"},
		{"log", 1, "app deleted"}, // the shortage has ended
		{"log", 5, "app deleted"},
		{"log", 3, "deleted"},
		{"log", 3, ""},
	} {
		require.NoError(t, os.MkdirAll(filepath.Join(directory, step.into), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(directory, step.into, rand.Text()), make([]byte, step.mib*mib), 0o600))
		bin.Relieve(ctx)
		m.latest.Store(m.measure(ctx))
		m.relieve(ctx, m.latest.Load())
		bin.Relieve(ctx)
		left := ""
		for _, cache := range []string{"images", "staging"} {
			if _, err := os.Stat(filepath.Join(directory, cache)); err == nil {
				left += cache + " "
			}
		}
		if !n.stopped {
			left += "app "
		}
		if len(bin.Evicted()) == 0 {
			left += "deleted"
		}
		if left != step.left {
			t.Fatalf("step %d leaves %q, want %q", k, left, step.left)
		}
		// 5 MiB are free and 6 are reserved, but a backup may replace the earlier copy.
		if r := m.Report(); step.mib == 45 && (r.Volumes["log"].UsedMiB != 46 || !r.Volumes["log"].Filling || *r.StagingMiB != 7) {
			t.Errorf("it reports %+v, and %d MiB for staging", r.Volumes, *r.StagingMiB)
		}
	}
}

func TestCachesGoBeforeDeletedData(t *testing.T) {
	for name, need := range map[string]func(*trash.Trash, string){
		"a full disk": func(bin *trash.Trash, _ string) { bin.Relieve(t.Context()) },
		"a copy":      func(bin *trash.Trash, directory string) { bin.MakeRoom(t.Context(), directory, mib) },
	} {
		directory, _ := require.Disk(t, 60*mib) // the trash evicts below 6 MiB
		n, id := &node{directory: directory}, uuid.NewString()
		write := func(name string, size int) {
			require.NoError(t, os.WriteFile(filepath.Join(directory, name), make([]byte, size*mib), 0o600))
		}
		volumes, err := local.Open(directory)
		require.NoError(t, err)
		defer volumes.Close()
		bin, err := trash.Open(volumes, nil)
		require.NoError(t, err)
		bin.BeforeEvicting((&Monitor{Node: n, Volumes: directory, Copies: n}).FreeCaches)
		require.NoError(t, volumes.Create(t.Context(), storage.Volume{ID: id, Content: cluster.ContentFiles}, storage.Origin{}))
		caches := []string{"uploads", "images", "staging"}
		for _, file := range append(caches, id+"/files/rows") {
			write(file, 5)
		}
		_, err = bin.DiscardVolume(t.Context(), id, id, trash.Retention{Period: time.Hour})
		require.NoError(t, err)
		for step := range len(caches) + 1 {
			write("other", 36+5*step)
			need(bin, directory)
			for k, cache := range caches {
				if _, err := os.Stat(filepath.Join(directory, cache)); (err == nil) != (k > step) {
					t.Errorf("%s, step %d: %s: %v", name, step, cache, err)
				}
			}
			if erased := len(bin.Evicted()) > 0; erased != (step == len(caches)) {
				t.Errorf("%s, step %d: deleted data erased: %t", name, step, erased)
			}
		}
	}
}

func TestContentsCountNestedDirectoriesOnce(t *testing.T) {
	root, _ := require.Disk(t, 10*mib)
	require.NoError(t, os.MkdirAll(root+"/v/s", 0o700))
	for name, size := range map[string]int{"/file": 5, "/v/file": 1, "/v/s/file": 2} {
		require.NoError(t, os.WriteFile(root+name, make([]byte, size*mib+mib/20), 0o600))
	}
	got := describe(t.Context(), diskAt(root), map[string]string{root + "/v": "volumes", root + "/v/s": "snapshots", ".": "another disk"})
	if want := "the disk of " + root + " is filling up: 50% files outside ciao, 20% snapshots, 10% volumes"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// BenchmarkDataUse measures the CPU time of a survey of a million files, and of the polling until
// the next. The share of a core is an upper bound: it assumes that the survey never waited, which
// gives the shortest pause.
func BenchmarkDataUse(b *testing.B) {
	n := &node{directory: b.TempDir()}
	for i := range 1_000_000 {
		directory := fmt.Sprint(n.directory, "/log/", i/100)
		if i%100 == 0 {
			require.NoError(b, os.MkdirAll(directory, 0o700))
		}
		require.NoError(b, syscall.Mknod(fmt.Sprint(directory, "/", i), syscall.S_IFREG|0o600, 0))
	}
	cpu := func() time.Duration {
		var used syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &used))
		return time.Duration(used.Utime.Nano() + used.Stime.Nano())
	}
	m, before := &Monitor{Node: n, Volumes: n.directory, Copies: n}, cpu()
	for b.Loop() {
		m.latest.Store(m.measure(b.Context()))
	}
	cost := (cpu() - before) / time.Duration(b.N)
	before, began := cpu(), time.Now()
	m.latest.Load().awaitChange(b.Context(), 0)
	polling := (cpu() - before).Seconds() / time.Since(began).Seconds()
	b.ReportMetric(cost.Seconds(), "survey-cpu-s")
	b.ReportMetric(rest(cost).Minutes(), "pause-min")
	b.ReportMetric(100*(cost.Seconds()/(cost+rest(cost)).Seconds()+polling), "%-of-a-core")
}
