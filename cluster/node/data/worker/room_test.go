package worker

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/cluster/node/storage/trash"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestDeletedDataIsErasedOnlyIfThatHelps(t *testing.T) {
	for name, c := range map[string]struct {
		data, deleted, staged int // in MiB, on a disk with 36 beside its reserve
		err                   error
		evicted               int
	}{
		"there is room":          {data: 10, deleted: 10},
		"the trash must go":      {data: 14, deleted: 12, evicted: 1},
		"a staging copy can go":  {data: 12, deleted: 6, staged: 10},
		"the copy can never fit": {data: 20, deleted: 10, err: disk.ErrNoRoom},
	} {
		t.Run(name, func(t *testing.T) {
			directory, _ := require.Disk(t, 40<<20)
			n := newCaptureNode(t, directory)
			n.withTrash(make([]byte, c.deleted<<20))
			staged := filepath.Join(directory, "."+stagingArea, n.what.Volumes[0].Volume)
			require.NoError(t, errors.Join(os.MkdirAll(staged, 0o700), os.WriteFile(staged+"/rows", make([]byte, c.staged<<20), 0o600)))
			for k := range c.data {
				require.NoError(t, os.WriteFile(filepath.Join(n.places[k%2], uuid.NewString()), make([]byte, 1<<20), 0o600))
			}
			_, err := n.job("t").snapshot(t.Context(), task.Snapshot{ID: uuid.NewString(), Capture: n.what})
			if evicted := len(n.worker.config.Trash.Evicted()); err != c.err || evicted != c.evicted {
				t.Errorf("got %v and %d erased deletions, want %v and %d", err, evicted, c.err, c.evicted)
			}
		})
	}
}

// wantRestore runs a restore on a disk that has 4 MiB free beside its reserve, and 8 MiB of deleted
// data.
func wantRestore(t *testing.T, n *captureNode, fill func(int64) func(), request task.Restore, want error) {
	t.Helper()
	deletion := n.withTrash(make([]byte, 8<<20))
	defer fill(12 << 20)()
	request.ID = uuid.NewString()
	_, err := n.worker.Run(t.Context(), n, task.Request{Restore: &request}, func(cluster.CopyProgress) {})
	evicted := slices.Contains(n.worker.config.Trash.Evicted(), deletion)
	if !errors.Is(err, want) || evicted != (want == nil) {
		t.Errorf("got %v, want %v; evicted: %t", err, want, evicted)
	}
	require.NoError(t, trash.Remove(n.directory))
}

func TestRestoreEvictsOnlyIfAllPartsFit(t *testing.T) {
	directory, fill := require.Disk(t, 80<<20)
	n := newCaptureNode(t, directory)
	for _, place := range n.places {
		require.NoError(t, os.WriteFile(place+"/rows", make([]byte, 7<<20), 0o600))
	}
	source := cluster.RestoreSource{Snapshot: uuid.NewString()}
	taken, err := n.job("").snapshot(t.Context(), task.Snapshot{ID: source.Snapshot, Capture: n.what})
	require.NoError(t, err)
	wantRestore(t, n, fill, task.Restore{Source: source, Parts: taken.Parts}, cluster.ErrNoCapacity)
	wantRestore(t, n, fill, task.Restore{Source: source, Parts: taken.Parts[:1]}, nil)
}

// A manifest does not say how much of a disk is allocated.
func TestRestoreOfUnknownSizeIsMeasured(t *testing.T) {
	require.Slow(t)
	require.Command(t, "qemu-img")
	directory, fill := require.Disk(t, 80<<20)
	n := newBackupNode(t, directory)
	repository, err := n.job("").repository(n.repository)
	require.NoError(t, err)
	part := func(dataMiB int) []cluster.Part {
		saved, err := repository.BackupStream(t.Context(), diskName, 32<<20, nil, func(_ context.Context, w io.Writer) error {
			_, err := w.Write(append(bytes.Repeat([]byte{1}, dataMiB<<20), make([]byte, (32-dataMiB)<<20)...))
			return err
		}, nil)
		require.NoError(t, err)
		return []cluster.Part{{ID: saved.ID, Role: cluster.PartVolume, Volume: uuid.NewString(), Content: cluster.ContentDisk, Bytes: 32 << 20, SizeMiB: 32}}
	}
	wantRestore(t, n.captureNode, fill, task.Restore{Repository: &n.repository, Parts: part(20)}, cluster.ErrNoCapacity)
	missing := task.Repository{Address: t.TempDir(), Trusted: true, Access: n.repository.Access}
	files := n.what.Volumes[0]
	files.ID, files.Bytes = "0123abcd", 7<<20
	wantRestore(t, n.captureNode, fill, task.Restore{Repository: &missing, Parts: []cluster.Part{files}}, restic.ErrNoRepository)
	wantRestore(t, n.captureNode, fill, task.Restore{Repository: &n.repository, Parts: slices.Concat(part(7), part(7))}, cluster.ErrNoCapacity)
	wantRestore(t, n.captureNode, fill, task.Restore{Repository: &n.repository, Parts: part(9)}, nil)
}

func TestRoomForAnOverlayIncludesItsBase(t *testing.T) {
	require.Command(t, "qemu-img")
	for baseMiB, evictions := range map[int]int{1: 0, 7: 1, 20: 0} {
		directory, fill := require.Disk(t, 80<<20)
		n := newCaptureNode(t, directory)
		n.withTrash(make([]byte, 8<<20))
		fill(12 << 20)
		base := storage.File{Path: filepath.Join(t.TempDir(), "base"), Format: cluster.FormatRaw}
		overlay, err := disk.Create(base.Path+".overlay", 1<<30)
		require.NoError(t, errors.Join(err, overlay.Close(), os.WriteFile(base.Path, bytes.Repeat([]byte{1}, baseMiB<<20), 0o600)))
		c := diskCapture{job: n.job(""), root: driver.OwnData{Place: storage.Place{File: disk.Qcow2(overlay.Name())}, Base: base}}
		require.NoError(t, c.makeRoomForDisks(t.Context(), directory))
		if got := len(c.Trash.Evicted()); got != evictions {
			t.Errorf("a base of %d MiB: %d evictions, want %d", baseMiB, got, evictions)
		}
	}
}
