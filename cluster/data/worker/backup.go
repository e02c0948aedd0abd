package worker

import (
	"context"
	"errors"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/data/task"
)

func (j job) backup(ctx context.Context, request task.Backup) (task.Result, error) {
	return task.Result{}, errors.ErrUnsupported
}

func (j job) maintain(ctx context.Context, request task.Maintain) (task.Result, error) {
	return task.Result{}, errors.ErrUnsupported
}

// fetchBackup restores a part of a backup into an empty directory, in the layout of a volume.
func (j job) fetchBackup(ctx context.Context, from task.Repository, part cluster.Part, directory string) error {
	return errors.ErrUnsupported
}
