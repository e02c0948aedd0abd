package loop

import (
	"context"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// OnceSettled runs a loop. In a cluster that was restored on new machines, it first waits for `ciao
// store settle`. Until then no job runs, no service deadline passes, and no data is copied or
// erased.
func OnceSettled(ctx context.Context, env Env, run Func) error {
	relocated := func() bool {
		restoration, _ := state.LastRestoration(env.Store.Latest())
		return restoration.Relocated
	}
	if relocated() {
		watching, stop := context.WithCancel(ctx)
		for range env.Store.Watch(watching, store.WatchOptions{Buffer: 1, Tables: []string{state.Restorations.Name()}}) {
			if !relocated() {
				break
			}
		}
		stop()
	}
	switch {
	case ctx.Err() != nil:
		return nil
	case relocated():
		return errClosed
	}
	return run(ctx, env)
}
