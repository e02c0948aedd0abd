package trash

import (
	"context"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
)

// CreateVolume creates a volume through the driver of the node's local volumes. It evicts deleted
// data if the volume does not fit otherwise, and would fit then.
func (t *Trash) CreateVolume(ctx context.Context, keeper storage.Driver, volume storage.Volume, origin storage.Origin) error {
	create := func(ctx context.Context) error { return keeper.Create(ctx, volume, origin) }
	if t == nil {
		return create(ctx)
	}
	return t.WithRoom(ctx, func() (int64, error) { return t.sizeOf(ctx, origin) }, func() error {
		if origin == (storage.Origin{}) { // an empty volume may use the reserve
			return create(ctx)
		}
		return disk.WhileRoom(ctx, filepath.Dir(t.directory), create)
	})
}

// sizeOf estimates the disk space of a new volume.
func (t *Trash) sizeOf(ctx context.Context, origin storage.Origin) (int64, error) {
	switch {
	case origin.Volume != "":
		return usage.Allocated(filepath.Join(filepath.Dir(t.directory), origin.Volume)), nil
	case origin.Image == nil:
		return 0, nil
	case origin.Image.Format != cluster.FormatTar:
		return disk.Measure(ctx, storage.File{Path: origin.Image.Path, Format: origin.Image.Format}, storage.File{})
	}
	archive, err := os.Stat(origin.Image.Path)
	if err != nil {
		return 0, err
	}
	return archive.Size(), nil
}
