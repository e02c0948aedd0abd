package local

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/internal/require"
)

// unmarkedHome has one volume, as release 0.5 stored it.
func unmarkedHome(t *testing.T) (h Home, volume string) {
	h, volume = Home{Directory: filepath.Join(t.TempDir(), "volumes"), InUse: func() bool { return false }}, uuid.NewString()
	require.NoError(t, os.MkdirAll(filepath.Join(h.Directory, volume, filesName), 0o700))
	return h, volume
}

func openAndFind(t *testing.T, h Home, volume string, want error) {
	t.Helper()
	d, err := h.Open()
	require.NoError(t, err)
	defer d.Close()
	if _, err := d.Find(t.Context(), volume); !errors.Is(err, want) {
		t.Fatalf("Find: %v, want %v", err, want)
	}
}

func TestAbsentDiskIsAwaited(t *testing.T) {
	for _, marked := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			h, volume := unmarkedHome(t)
			ctx, disk := t.Context(), h.Directory+"-disk"
			if h.InUse = func() bool { return !marked }; marked {
				openAndFind(t, h, volume, nil)
			}
			require.NoError(t, errors.Join(os.Rename(h.Directory, disk), os.Mkdir(h.Directory, 0o700)))
			d, err := h.Open()
			require.NoError(t, err)
			area, err := d.Area("cache")
			require.NoError(t, err)
			for name, err := range map[string]error{
				"Create":   d.Create(ctx, storage.Volume{ID: volume, Content: cluster.ContentFiles}, storage.Origin{}),
				"Delete":   d.Delete(ctx, volume),
				"Grow":     d.Grow(ctx, volume, 1),
				"Exchange": d.Exchange(volume, area),
			} {
				if !errors.Is(err, cluster.ErrUnavailable) {
					t.Errorf("%s: %v", name, err)
				}
			}
			if !strings.Contains(d.Problem(), h.Directory) {
				t.Errorf("the problem does not name the disk: %q", d.Problem())
			}
			require.NoError(t, errors.Join(os.Remove(h.Directory), os.Rename(disk, h.Directory))) // it must still be empty
			if d.Watch(ctx) == nil {
				t.Error("Watch does not report the disk")
			}
			require.NoError(t, d.Close())
			openAndFind(t, h, volume, nil)
		})
	}
}

func TestLostDiskIsReplacedOnRequest(t *testing.T) {
	h, volume := unmarkedHome(t)
	openAndFind(t, h, volume, nil)
	require.NoError(t, errors.Join(os.Rename(h.Directory, h.Directory+"-lost"), os.Mkdir(h.Directory, 0o700)))
	require.NoError(t, os.WriteFile(filepath.Join(h.Directory, acceptFile), nil, 0o600))
	for range 2 {
		openAndFind(t, h, volume, cluster.ErrNotFound)
	}
	require.NoError(t, errors.Join(os.RemoveAll(h.Directory), os.Rename(h.Directory+"-lost", h.Directory)))
	openAndFind(t, h, volume, cluster.ErrUnavailable) // its data is outdated
}

func TestNewNodeTakesAnyDisk(t *testing.T) {
	h, volume := unmarkedHome(t)
	for range 2 {
		require.NoError(t, os.RemoveAll(h.Directory))
		openAndFind(t, h, volume, cluster.ErrNotFound)
	}
}

func TestCopyBeneathTheMountPointIsNotUsed(t *testing.T) {
	disk, _ := require.Disk(t, 1<<20)
	h, volume := unmarkedHome(t)
	openAndFind(t, h, volume, nil)
	require.NoError(t, os.CopyFS(disk, os.DirFS(h.Directory)))
	require.NoError(t, syscall.Mount(disk, h.Directory, "", syscall.MS_BIND, ""))
	d, err := h.Open()
	require.NoError(t, errors.Join(err, d.Present(), syscall.Unmount(h.Directory, syscall.MNT_DETACH)))
	defer d.Close()
	if d.Present() == nil {
		t.Error("an open driver does not notice the unmount")
	}
	openAndFind(t, h, volume, cluster.ErrUnavailable)
}
