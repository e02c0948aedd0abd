package worker

import (
	"context"
	"errors"
	"io"

	"github.com/ciaocloud/ciao/cluster/data/task"
	"github.com/ciaocloud/ciao/cluster/driver"
	"github.com/ciaocloud/ciao/cluster/storage"
)

// captureDisks is capture for a VM, or for a disk that no instance has.
func (j job) captureDisks(ctx context.Context, what task.Capture, held []driver.Held, to destination) ([]copied, task.Result, error) {
	return nil, task.Result{}, errors.ErrUnsupported
}

// dropClones deletes the clones in Ceph that captureDisks made for a snapshot or backup.
func (j job) dropClones(ctx context.Context, id string) error { return errors.ErrUnsupported }

// exportDisk writes the whole virtual size of a disk that nobody writes to, in raw format.
func (j job) exportDisk(ctx context.Context, from storage.Place, w io.Writer) error {
	return errors.ErrUnsupported
}

// importDisk creates a sparse qcow2 file from exactly size raw bytes.
func (j job) importDisk(ctx context.Context, r io.Reader, size int64, to storage.File) error {
	return errors.ErrUnsupported
}
