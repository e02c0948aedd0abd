package subpath

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/internal/require"
)

// volume has the file data/note, and the empty directory "outside" beside it.
func volume(t *testing.T, subpath string) (v driver.Volume, in func(string) string) {
	root := filepath.Join(t.TempDir(), "volume")
	in = func(name string) string { return filepath.Join(root, name) }
	require.NoError(t, errors.Join(os.MkdirAll(in("data"), 0o755), os.Mkdir(in("../outside"), 0o755), os.WriteFile(in("data/note"), nil, 0o644)))
	return driver.Volume{Name: "v", Place: storage.Place{Directory: root}, Subpath: subpath}, in
}

func TestSubpathStaysInTheVolume(t *testing.T) {
	v, in := volume(t, "")
	for link, target := range map[string]string{"inner": "data/../data", "up": "../outside", "absolute": in("../outside"), "loop": "loop", "dangling": "nothing"} {
		require.NoError(t, os.Symlink(target, in(link)))
	}
	require.NoError(t, unix.Mkfifo(in("pipe"), 0o644))
	for name, want := range map[string]string{
		"inner/new/deep": "",
		"data/note":      "",
		"up":             "leaves the volume",
		"up/new":         "leaves the volume",
		"absolute/new":   "leaves the volume",
		"loop":           "broken symbolic link",
		"dangling/new":   "broken symbolic link",
		"data/note/new":  "below a file",
		"pipe":           "neither a regular file nor a directory",
	} {
		v.Subpath = name
		err := Make([]driver.Volume{v}, os.Getuid(), os.Getgid())
		if want == "" && (err != nil || Missing(v)) || want != "" && (!errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
	require.NoError(t, os.Remove(in("../outside"))) // it is still empty
}

func TestStagedMountIsPinnedAndCollected(t *testing.T) {
	require.Root(t)
	v, in := volume(t, "data")
	id := uuid.NewString()
	source := Source(id, v)
	isStaged := func() bool {
		_, err := os.Stat(filepath.Join(source, "note"))
		return err == nil
	}
	_, err := Stage(id, []driver.Volume{v})
	require.NoError(t, err)
	require.NoError(t, With(id, []driver.Volume{v}, Collect))
	require.NoError(t, errors.Join(os.Rename(in("data"), in("moved")), os.Symlink("../outside", in("data"))))
	if !isStaged() {
		t.Error("a second user, Collect or a link took the mount away from its first user")
	}

	require.NoError(t, staged[filepath.Dir(source)].lock.Close()) // as the death of its process does
	require.NoError(t, Collect())
	if _, err := os.Lstat(source); err == nil {
		t.Error("the mount point is left")
	}
	require.NoError(t, os.Remove(in("moved/note"))) // the data is still there
}
