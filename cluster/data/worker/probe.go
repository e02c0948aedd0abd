package worker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/data/task"
)

// probe does not wait for a network file system whose server is down.
func probe(ctx context.Context, request task.Probe) error {
	result := make(chan error, 1)
	go func() {
		_, err := os.Lstat(request.Path)
		result <- err
	}()
	select {
	case err := <-result:
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: %w", cluster.ErrNotFound, err)
		}
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
