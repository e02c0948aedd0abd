package worker

import (
	"context"
	"errors"

	"github.com/ciaocloud/ciao/cluster"
)

// fetchDeletion puts a part of a deletion into an empty directory, in the layout of a volume. If
// the restore fails later, undo returns the part to the deletion.
func (j job) fetchDeletion(ctx context.Context, deletion string, part cluster.Part, directory string) (undo func() error, err error) {
	return nil, errors.ErrUnsupported
}
