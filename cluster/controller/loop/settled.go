package loop

import (
	"context"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// OnceSettled runs a loop, but in a cluster that was restored on new machines only after an
// operator has settled the store. Until then no job runs, no deadline of a service passes, and no
// data is copied or erased.
func OnceSettled(ctx context.Context, env Env, run Func) error {
	held := func() bool {
		restoration, _ := state.LastRestoration(env.Store.Latest())
		return restoration.Held
	}
	if held() {
		watching, stop := context.WithCancel(ctx)
		for range env.Store.Watch(watching, store.WatchOptions{Buffer: 1, Tables: []string{state.Restorations.Name()}}) {
			if !held() {
				break
			}
		}
		stop()
	}
	switch {
	case ctx.Err() != nil:
		return nil
	case held():
		return errClosed
	}
	return run(ctx, env)
}
