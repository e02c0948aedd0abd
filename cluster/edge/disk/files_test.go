package disk

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestPreallocatedBlocksAreReleasedWithoutLoss(t *testing.T) {
	root := t.TempDir()
	file, err := os.Create(root + "/file")
	require.NoError(t, err)
	defer file.Close()
	require.NoError(t, unix.Fallocate(int(file.Fd()), 0, 0, 32*mib))
	require.NoError(t, unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_KEEP_SIZE, 32*mib, 32*mib))
	want := make([]byte, 32*mib)
	for _, offset := range []int64{0, 16*mib + 1} {
		copy(want[offset:], "data")
		_, err = file.WriteAt([]byte("data"), offset)
		require.NoError(t, err)
	}
	before, _ := usage.Occupied(t.Context(), root)
	usage.Walk(t.Context(), root, releasePreallocated)
	after, _ := usage.Occupied(t.Context(), root)
	got, err := os.ReadFile(file.Name())
	require.NoError(t, err)
	if before < 64*mib || after > 8*mib || !bytes.Equal(got, want) {
		t.Errorf("%d MiB before, %d after; same content: %t", before/mib, after/mib, bytes.Equal(got, want))
	}
}

func TestAnnouncementFollowsNoLink(t *testing.T) {
	directory, victim := t.TempDir(), filepath.Join(t.TempDir(), "victim")
	name := filepath.Join(directory, edgeapi.DiskFullFile)
	require.NoError(t, os.Symlink(victim, name))
	require.NoError(t, os.Symlink(victim, name+".new"))
	require.NoError(t, announce(directory, edgeapi.DiskFullFile, "full"))
	text, _ := os.ReadFile(name) // empty after a failure
	if _, err := os.Stat(victim); err == nil || string(text) != "full" {
		t.Errorf("announced %q; the link's target: %v", text, err)
	}
	require.NoError(t, announce(directory, edgeapi.DiskFullFile, ""))
	if _, err := os.Lstat(name); err == nil {
		t.Error("the announcement stays")
	}
}
