package worker

import (
	"context"
	"errors"

	"github.com/ciaocloud/ciao/cluster/data/task"
)

func (j job) restore(ctx context.Context, request task.Restore) (task.Result, error) {
	return task.Result{}, errors.ErrUnsupported
}
