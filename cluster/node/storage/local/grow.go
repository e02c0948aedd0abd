package local

import (
	"context"

	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
)

var _ storage.Grower = (*Driver)(nil)

// Grow implements storage.Grower.
func (d *Driver) Grow(ctx context.Context, id string, mib int64) error {
	place, err := d.Find(ctx, id)
	if err != nil || place.File.Path == "" {
		return err
	}
	return d.classify(disk.Grow(ctx, place.File.Path, mib<<20))
}
