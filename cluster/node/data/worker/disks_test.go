package worker

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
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
)

// A detached disk is copied and exported whole. A copy that would fill the node is refused first.
func TestCaptureDetachedDisk(t *testing.T) {
	require.Command(t, "qemu-img")
	directory, fill := require.Disk(t, 20<<20)
	volumes, err := local.Open(directory)
	require.NoError(t, err)
	defer volumes.Close()
	j := job{Config: Config{Volumes: volumes}, report: func(cluster.CopyProgress) {}}
	part := cluster.Part{Role: cluster.PartVolume, Volume: uuid.NewString(), Content: cluster.ContentDisk, SizeMiB: 4}
	require.NoError(t, volumes.Create(t.Context(), storage.Volume{ID: part.Volume, Content: part.Content, SizeMiB: 4}, storage.Origin{}))
	place, err := volumes.Find(t.Context(), part.Volume)
	require.NoError(t, err)
	content := append(bytes.Repeat([]byte("data"), 1<<19), make([]byte, 2<<20)...)
	require.NoError(t, j.importDisk(t.Context(), bytes.NewReader(content), 4<<20, place.File))

	what, target := task.Capture{Volumes: []cluster.Part{part}}, filepath.Join(directory, "copy")
	to := destination{directory: func(cluster.Part) (string, error) { return target, os.MkdirAll(target, 0o700) }}
	free := fill(3 << 20)
	if _, _, err := j.captureDisks(t.Context(), what, nil, to); !errors.Is(err, cluster.ErrNoCapacity) {
		t.Errorf("on a short disk: %v, want no capacity", err)
	}
	free()
	copies, result, err := j.captureDisks(t.Context(), what, nil, to)
	require.NoError(t, err)
	var raw bytes.Buffer
	require.NoError(t, j.exportDisk(t.Context(), copies[0].place, &raw))
	if !bytes.Equal(raw.Bytes(), content) || result.Parts[0].Bytes != 4<<20 || result.Taken.IsZero() {
		t.Errorf("the export has %d bytes, or other data; the result is %+v", raw.Len(), result)
	}
}

// absentVM is the driver of a VM that it has failed to create.
type absentVM struct{ driver.Driver }

func (absentVM) CopyDisks(context.Context, string, driver.DiskCopies) (time.Duration, error) {
	return 0, cluster.ErrNotFound
}

func TestVolumeOfAFailedVMIsCopied(t *testing.T) {
	require.Command(t, "qemu-img")
	n := newCaptureNode(t, t.TempDir())
	part := cluster.Part{Role: cluster.PartVolume, Volume: uuid.NewString(), Content: cluster.ContentDisk, SizeMiB: 4}
	require.NoError(t, n.worker.config.Volumes.Create(t.Context(), storage.Volume{ID: part.Volume, Content: part.Content, SizeMiB: 4}, storage.Origin{}))
	to := destination{directory: func(cluster.Part) (string, error) { return t.TempDir(), nil }}
	copies, _, err := n.job("t").captureDisks(t.Context(), task.Capture{Volumes: []cluster.Part{part}}, []driver.Held{{Driver: absentVM{}}}, to)
	require.NoError(t, err)
	if size, err := disk.Size(copies[0].place.File); size != 4<<20 {
		t.Errorf("the copy has %d bytes: %v", size, err)
	}
}
