package simulate

import (
	"context"

	"github.com/ciaocloud/ciao/cluster/node/driver"
)

var _ driver.Pauser = (*Driver)(nil)

// Pause implements driver.Pauser. Unlike a real instance, a simulated one never resumes by itself.
func (d *Driver) Pause(ctx context.Context, id string) error { return d.setPaused(ctx, id, true) }

// Resume implements driver.Pauser.
func (d *Driver) Resume(ctx context.Context, id string) error { return d.setPaused(ctx, id, false) }

func (d *Driver) setPaused(ctx context.Context, id string, paused bool) error {
	if err := d.engine.answer(ctx); err != nil {
		return unanswered("pause or resume instance "+id, err)
	}
	d.engine.mu.Lock()
	defer d.engine.mu.Unlock()
	if i := d.engine.instances[id]; i != nil {
		i.paused = paused && i.status.Condition == driver.Running
	}
	return nil
}

// Paused reports whether an instance is paused.
func (e *Engine) Paused(id string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.instances[id] != nil && e.instances[id].paused
}
