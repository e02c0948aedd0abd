package simulate

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// Resize implements driver.Resizer. A running instance uses a tenth of its memory.
func (d *Driver) Resize(ctx context.Context, id string, to cluster.Requirements) error {
	if err := d.engine.answer(ctx); err != nil {
		return unanswered("resize instance "+id, err)
	}
	d.engine.mu.Lock()
	defer d.engine.mu.Unlock()
	i := d.engine.instances[id]
	if i == nil {
		return nil
	}
	has := &i.wanted.Resources
	if d.Kind() == cluster.KindVM {
		has.DiskMiB = max(has.DiskMiB, to.DiskMiB)
		return nil
	}
	if err := driver.CheckMemory(has.MemoryMiB<<20/10, has.MemoryMiB<<20, to); err != nil && i.status.Condition == driver.Running {
		return err
	}
	*has = to.Resources()
	return nil
}

// Resources are the amounts with which an instance runs.
func (e *Engine) Resources(id string) cluster.Resources {
	e.mu.Lock()
	defer e.mu.Unlock()
	if i := e.instances[id]; i != nil {
		return i.wanted.Resources
	}
	return cluster.Resources{}
}
