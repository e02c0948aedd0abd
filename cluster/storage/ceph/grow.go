package ceph

import (
	"context"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/storage"
)

var _ storage.Grower = (*Driver)(nil)

// Grow implements storage.Grower.
func (d *Driver) Grow(ctx context.Context, id string, mib int64) error {
	found, err := d.look(ctx, id)
	switch {
	case err != nil:
		return err
	case !found.whole():
		return fmt.Errorf("volume %s: %w: Ceph only has an unfinished image of it", id, cluster.ErrNotFound)
	case found.Size >= mib<<20:
		return nil
	}
	if err := d.room(ctx); err != nil { // a full Ceph would block the write
		return err
	}
	_, err = d.rbd(ctx, "resize", "--no-progress", "--size", fmt.Sprintf("%dM", mib), d.spec(id))
	return err
}
