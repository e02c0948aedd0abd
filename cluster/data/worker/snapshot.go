package worker

import (
	"context"
	"errors"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/data/task"
)

func (j job) snapshot(ctx context.Context, request task.Snapshot) (task.Result, error) {
	return task.Result{}, errors.ErrUnsupported
}

func (j job) deleteSnapshot(ctx context.Context, request task.DeleteSnapshot) error {
	return errors.ErrUnsupported
}

// fetchSnapshot copies a local part of a snapshot into an empty directory, in the layout of a
// volume.
func (j job) fetchSnapshot(ctx context.Context, snapshot string, part cluster.Part, directory string) error {
	return errors.ErrUnsupported
}
