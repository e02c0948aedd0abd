package install_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/internal/require"
)

// A missing cluster file does not mean that an earlier leave has found nothing to lose.
func TestLeaveWithoutClusterFile(t *testing.T) {
	require.Root(t)
	m := install.Machine{Root: t.TempDir()}
	volume := filepath.Join(m.Root, "var/lib/ciao/launcher/volumes", uuid.NewString())
	require.NoError(t, errors.Join(os.MkdirAll(volume, 0o700), os.MkdirAll(filepath.Join(m.Root, "etc/ciao/pki"), 0o700)))
	for _, force := range []bool{false, true} {
		_, err := m.Leave(t.Context(), force, nil)
		_, gone := os.Stat(volume)
		if errors.Is(err, cluster.ErrConflict) == force || (gone != nil) != force {
			t.Errorf("with force %t: %v; the volume: %v", force, err, gone)
		}
	}
}

func TestLeaveEmptiesAMountPoint(t *testing.T) {
	require.Root(t)
	m := install.Machine{Root: t.TempDir()}
	volumes := filepath.Join(m.Root, "var/lib/ciao/launcher/volumes")
	require.NoError(t, errors.Join(os.MkdirAll(volumes, 0o700), os.MkdirAll(filepath.Join(m.Root, "etc/ciao/pki"), 0o700)))
	require.NoError(t, syscall.Mount("tmpfs", volumes, "tmpfs", 0, ""))
	defer syscall.Unmount(volumes, 0)
	require.NoError(t, os.WriteFile(filepath.Join(volumes, uuid.NewString()), nil, 0o600))
	_, err := m.Leave(t.Context(), true, nil)
	if left, _ := os.ReadDir(volumes); err != nil || len(left) > 0 {
		t.Errorf("got %v, and %v is left", err, left)
	}
}

func TestLeaveKeepsSnapshots(t *testing.T) {
	require.Root(t)
	m := install.Machine{Root: t.TempDir()}
	part := filepath.Join(m.Root, "var/lib/ciao/launcher/volumes/.snapshots", uuid.NewString(), "part")
	require.NoError(t, errors.Join(os.MkdirAll(part, 0o700), os.MkdirAll(filepath.Join(m.Root, "etc/ciao/pki"), 0o700)))
	if _, err := m.Leave(t.Context(), false, nil); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("got %v", err)
	}
}
