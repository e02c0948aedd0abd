package prefill

import (
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/xattr/xattrtest"
	"github.com/ciaocloud/ciao/internal/require"
)

func self() User { return User{UID: os.Geteuid(), GID: os.Getegid()} }

// image copies a file that holds its own name.
func image(name string) func(string) (bool, error) {
	return func(into string) (bool, error) {
		return true, os.WriteFile(filepath.Join(into, name), []byte(name), 0o644)
	}
}

func TestSharedVolumeIsFilledOnceAndInPlace(t *testing.T) {
	v := volume(t)
	mounted, err := os.OpenRoot(v) // as a sharer that runs
	require.NoError(t, err)
	defer mounted.Close()
	require.NoError(t, FillShared(t.Context(), v, self(), func(string) (bool, error) { return true, nil })) // no files, so it does not count

	var copies atomic.Int32
	var sharers sync.WaitGroup
	for range 4 {
		sharers.Go(func() {
			if err := FillShared(t.Context(), v, self(), func(into string) (bool, error) { copies.Add(1); return image("a")(into) }); err != nil {
				t.Error(err)
			}
		})
	}
	sharers.Wait()
	if err := mounted.Remove("a"); err != nil || copies.Load() != 1 {
		t.Fatalf("after %d copies the running sharer finds: %v", copies.Load(), err)
	}
	require.NoError(t, FillShared(t.Context(), v, self(), image("b")))
	if got := names(t, v); got != "" {
		t.Errorf("the emptied volume got %q", got)
	}
}

func TestSharerThatWritesDuringTheCopyWins(t *testing.T) {
	v := volume(t)
	require.NoError(t, FillShared(t.Context(), v, self(), func(into string) (bool, error) {
		require.NoError(t, os.WriteFile(filepath.Join(v, "own"), nil, 0o644))
		return image("a")(into)
	}))
	if got := names(t, v); got != "own" {
		t.Errorf("the volume has %q", got)
	}
}

func TestFinishCompletesAnInterruptedFill(t *testing.T) {
	v := volume(t)
	require.NoError(t, os.Mkdir(v+moving, 0o755))
	for _, name := range []string{"left", "taken"} {
		_, err := image(name)(v + moving)
		require.NoError(t, err)
	}
	require.NoError(t, os.WriteFile(filepath.Join(v, "taken"), []byte("written"), 0o644))
	require.NoError(t, Finish(t.Context(), v))
	for name, want := range map[string]string{"left": "left", "taken": "written"} {
		if got, err := os.ReadFile(filepath.Join(v, name)); string(got) != want {
			t.Errorf("%s has %q, %v; want %q", name, got, err, want)
		}
	}
}

func TestLaterSharerKeepsTheModeOfAnEmptyVolume(t *testing.T) {
	v := volume(t)
	for _, mode := range []os.FileMode{0o777, 0o700} {
		require.NoError(t, FillShared(t.Context(), v, self(), func(into string) (bool, error) { return true, os.Chmod(into, mode) }))
	}
	if info, err := os.Stat(v); err != nil || info.Mode().Perm() != 0o777 {
		t.Errorf("%v, %v; want the first sharer's mode", info.Mode(), err)
	}
}

func TestSharedVolumeGetsTheAttributesOfItsDirectory(t *testing.T) {
	require.Root(t)
	v := volume(t)
	require.NoError(t, FillShared(t.Context(), v, self(), func(into string) (bool, error) {
		xattrtest.Give(t, into, xattrtest.User, xattrtest.Default)
		return image("a")(into)
	}))
	xattrtest.Want(t, v, xattrtest.User, xattrtest.Default)
}

func TestReaderWithoutFilesLeavesTheModeToAWriter(t *testing.T) {
	v := driver.Volume{Place: storage.Place{Directory: volume(t)}, Shared: true, ReadOnly: true}
	for _, mode := range []os.FileMode{0o700, 0o770} {
		require.NoError(t, FillVolume(t.Context(), v, self(), func(into string) (bool, error) { return true, os.Chmod(into, mode) }))
		v.ReadOnly = false
	}
	info, err := os.Stat(v.Place.Directory)
	require.NoError(t, err)
	if info.Mode().Perm() != 0o770 {
		t.Errorf("the volume has mode %v, not the writer's", info.Mode())
	}
}
