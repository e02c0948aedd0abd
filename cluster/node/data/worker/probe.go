package worker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// probe checks that a file exists. It returns when ctx ends, even if a network file system hangs.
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
