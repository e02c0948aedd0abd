package worker

import (
	"context"
	"errors"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/data/task"
)

// fetchDeletion puts a part of a deletion into an empty directory, in the layout of a volume. If
// the restore fails later, undo returns the part to the deletion.
func (j job) fetchDeletion(ctx context.Context, deletion string, part cluster.Part, directory string) (undo func() error, err error) {
	return nil, errors.ErrUnsupported
}

func (j job) purge(ctx context.Context, request task.Purge) error {
	if len(request.Ceph) > 0 && j.Ceph == nil {
		return fmt.Errorf("%w: Ceph is not configured on this node", cluster.ErrUnavailable)
	}
	for _, id := range request.Ceph {
		if err := j.Ceph.Delete(ctx, id); err != nil {
			return err
		}
	}
	if len(request.Local) == 0 || j.Trash == nil {
		return nil
	}
	return j.Trash.Purge(request.Local...)
}
