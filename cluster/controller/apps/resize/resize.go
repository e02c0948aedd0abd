// Package resize is the control loop that applies new instance and volume sizes on nodes. A row has
// its new size as soon as the request commits. An instance also reserves its previous size until
// its node answers, and a VM reserves its running size until it stops. An answer counts only if the
// row's state has not changed since the node was asked; otherwise the task is repeated.
package resize

import (
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

type resizer struct {
	loop.Env
	calls *loop.Calls
}

// Run is a loop.Func.
func Run(ctx context.Context, env loop.Env) error {
	r := resizer{env, loop.NewCalls(env)}
	return loop.Supervise(ctx, env, r.round, state.Instances, state.Volumes, state.Nodes)
}

func (r resizer) round(_ context.Context, workers *loop.Workers) (time.Time, error) {
	view := r.Store.Latest()
	instances, volumes := state.Resizing(view)
	for i := range instances {
		if step, due := planInstance(view, i); due {
			workers.Keep(fmt.Sprint(step), func(ctx context.Context) error { return r.resize(ctx, step) })
		}
	}
	for v := range volumes {
		if step, due := planVolume(view, v); due {
			workers.Keep(fmt.Sprint(step), func(ctx context.Context) error { return r.grow(ctx, step) })
		}
	}
	return time.Time{}, nil
}
