package worker

import (
	"context"
	"errors"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/data/task"
	"github.com/ciaocloud/ciao/cluster/driver"
	"github.com/ciaocloud/ciao/cluster/storage"
)

// copied is a part of a capture, with the place of its copy.
type copied struct {
	cluster.Part
	place storage.Place
}

// destination says where a capture puts its copies.
type destination struct {
	// id of the snapshot or backup; the ids of clones in Ceph are derived from it
	id string
	// directory returns a part's directory, which gets the layout of a volume. If it holds an
	// earlier copy of the same files, only the changes are copied.
	directory func(cluster.Part) (string, error)
	// live, if not nil, reads the original directories between the hooks of instances with
	// `pause: false`, in place of a copy.
	live func(context.Context, []copied) error
}

// capture copies data at one instant. It returns no copies if it has called to.live.
func (j job) capture(ctx context.Context, what task.Capture, to destination) ([]copied, task.Result, error) {
	return nil, task.Result{}, errors.ErrUnsupported
}

var _ driver.Held
