package instance

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// contents are what an instance or a snapshot must hold: a byte in each of some clusters of the
// disk, and a word in RAM. The word is empty without memory.
type contents struct {
	disk   [6]byte
	memory string
}

// clusterKiB returns the offset of a cluster of contents. It precedes the first partition, because
// the supervisor trims the free space of the file system.
func clusterKiB(index int) int { return 512 + 64*index }

// family is a model of an instance and its clones.
type family struct {
	*testing.T
	m         *Manager
	random    *rand.Rand
	vms       map[string]*contents
	snapshots map[string]map[string]contents
}

// TestForksAtRandom checks every disk after each step of seeded sequences.
func TestForksAtRandom(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			(&family{T: t, m: stoppedInstance(t)}).live("web", "", seed, 50)
		})
	}
}

// TestDevelopmentVMForksAtRandom does the same with running guests and their memory.
func TestDevelopmentVMForksAtRandom(t *testing.T) {
	require.Slow(t)
	m := testManager(t)
	vmtest.WakeTiny(t)
	withPython(t, m, tinyGuest(t, m, "vm"))
	require.NoError(t, state.WriteFile(m.Layout.File("vm", state.UserDataFile), []byte("{}")))
	inside(t, m, "vm", "echo first > /tmp/word")
	(&family{T: t, m: m}).live("vm", "first", 1, 70)
}

func (f *family) live(name, memory string, seed uint64, steps int) {
	f.random = rand.New(rand.NewPCG(seed, 0))
	f.vms, f.snapshots = map[string]*contents{name: {memory: memory}}, map[string]map[string]contents{name: {}}
	for step := range steps {
		f.step(fmt.Sprint("n", step))
		for name := range f.vms {
			f.check(name)
		}
	}
	for name := range f.vms {
		require.NoError(f, f.m.Delete(f.Context(), name))
	}
	if left := f.m.Layout.Layers().List(); len(left) > 0 {
		f.Errorf("layers after the last deletion: %+v", left)
	}
}

func (f *family) pick(names []string) string {
	if slices.Sort(names); len(names) == 0 {
		return ""
	}
	return names[f.random.IntN(len(names))]
}

func (f *family) step(word string) {
	ctx, m := f.Context(), f.m
	name := f.pick(slices.Collect(maps.Keys(f.vms)))
	now, snapshot := f.vms[name], f.pick(slices.Collect(maps.Keys(f.snapshots[name])))
	then, running := f.snapshots[name][snapshot], now.memory != ""
	switch n := f.random.IntN(12); {
	case n < 3:
		f.Log("write", name)
		f.write(name, word)
	case n < 5:
		f.Log("snapshot", name, word)
		if running && f.random.IntN(3) == 0 {
			require.NoError(f, m.Suspend(ctx, name))
			defer f.resume(name)
		}
		_, err := m.TakeSnapshot(ctx, name, word, running)
		require.NoError(f, err)
		f.snapshots[name][word] = *now
	case n < 6 && snapshot != "":
		f.Log("restore", name, snapshot)
		require.NoError(f, m.RestoreSnapshot(ctx, name, snapshot))
		*now = then
	case n < 7 && snapshot != "":
		f.Log("delete", name, snapshot)
		require.NoError(f, m.DeleteSnapshot(ctx, name, snapshot))
		delete(f.snapshots[name], snapshot)
	case n < 10 && len(f.vms) < 4:
		o := CloneOptions{Names: []string{word + "a", word + "b"}[f.random.IntN(2):], Snapshot: snapshot}
		if snapshot == "" || f.random.IntN(2) == 0 {
			o.Snapshot, then = "", *now
		}
		f.Log("clone", name, o)
		_, err := m.Clone(ctx, name, o)
		require.NoError(f, err)
		for _, clone := range o.Names {
			f.vms[clone], f.snapshots[clone] = new(then), map[string]contents{}
		}
	case n < 11 && len(f.vms) > 1:
		f.Log("delete", name)
		require.NoError(f, m.Delete(ctx, name))
		delete(f.vms, name)
	default:
		f.Log("prune")
		store, err := image.Open(filepath.Join(m.Layout.Cache, "images"))
		require.NoError(f, err)
		_, err = m.Prune(ctx, store, PruneOptions{})
		require.NoError(f, err)
	}
}

func (f *family) resume(name string) {
	_, err := f.m.Start(f.Context(), name, state.Overrides{}, nil)
	require.NoError(f, err)
}

func (f *family) write(name, word string) {
	now := f.vms[name]
	at := f.random.IntN(len(now.disk))
	now.disk[at] = byte(f.random.IntN(256))
	if now.memory == "" {
		shell(f.T, `qemu-io -c "$1" "$2"`, fmt.Sprintf("write -P %d %dk 1", now.disk[at], clusterKiB(at)), f.m.Layout.File(name, state.DiskFile))
		return
	}
	now.memory = word
	inside(f.T, f.m, name, fmt.Sprintf(`echo %s > /tmp/word; printf '\%o' | dd of=/dev/vda bs=1k seek=%d conv=notrunc,fsync`, word, now.disk[at], clusterKiB(at)))
}

func (f *family) check(name string) {
	want, path := f.vms[name], f.m.Layout.File(name, state.DiskFile)
	args := []string{"-r", "-U", path}
	for at, value := range want.disk {
		args = append(args, "-c", fmt.Sprintf("read -P %d %dk 1", value, clusterKiB(at)))
	}
	if out, err := exec.Command("qemu-io", args...).CombinedOutput(); err != nil || strings.Contains(string(out), "failed") {
		f.Fatalf("the disk of %s: %v\n%s", name, err, out)
	}
	if want.memory != "" {
		if got := inside(f.T, f.m, name, "echo $(cat /tmp/word; hostname)"); got != want.memory+" "+name {
			f.Fatalf("%s has %q in memory, want %q", name, got, want.memory)
		}
	}
	for depth := 0; path != ""; depth++ {
		info, err := disks.ReadInfo(path)
		if path = info.Backing; err != nil || depth > 2 {
			f.Fatalf("the backing file %d of %s: %v", depth, name, err)
		}
	}
	list, err := f.m.Snapshots(name)
	saved, _ := os.ReadDir(f.m.Layout.SnapshotPath(name, ""))
	if count := len(f.snapshots[name]); err != nil || len(list) != count || len(saved) > count {
		f.Fatalf("%s has the snapshots %v and the memory of %v, want %d: %v", name, list, saved, count, err)
	}
}

// TestCloneOfALargerSnapshot: qemu-img would cut the copy off without an error.
func TestCloneOfALargerSnapshot(t *testing.T) {
	m := stoppedInstance(t)
	shell(t, `qemu-img snapshot -c small "$1"; qemu-img resize "$1" 1G; qemu-img snapshot -c large "$1"`, m.Layout.File("web", state.DiskFile))
	require.NoError(t, m.RestoreSnapshot(t.Context(), "web", "small"))
	if _, err := m.Clone(t.Context(), "web", CloneOptions{Names: []string{""}, Snapshot: "large"}); !errors.Is(err, ccloudvm.ErrState) {
		t.Errorf("clone = %v", err)
	}
}
