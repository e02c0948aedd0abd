package simulate

import (
	"context"
	"fmt"
	"io"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/wait"
)

// AttachMain implements driver.OneOffRunner. The program copies its input to its output, and prints
// why it has ended to its error output.
func (d *Driver) AttachMain(ctx context.Context, id string, e driver.Execution, attached func()) error {
	attached()
	if e.Stdin != nil {
		if _, err := io.Copy(e.Stdout, e.Stdin); err != nil {
			return err
		}
	}
	for {
		status, err := d.Status(ctx, id)
		if err != nil {
			return err
		}
		if status.Condition == driver.Ended || status.Condition == driver.Absent {
			_, err := fmt.Fprintln(e.Stderr, status.Reason)
			return err
		}
		if err := wait.Sleep(ctx, lookAgain); err != nil {
			return unanswered("attach to instance "+id, err)
		}
	}
}

// ImageDigests implements driver.OneOffRunner. No simulated tag ever moves.
func (d *Driver) ImageDigests(_ context.Context, id string) ([]string, error) {
	d.engine.mu.Lock()
	defer d.engine.mu.Unlock()
	if d.engine.instances[id] == nil {
		return nil, fmt.Errorf("image of instance %s: it has no carrier here: %w", id, cluster.ErrNotFound)
	}
	return []string{"simulated"}, nil
}
