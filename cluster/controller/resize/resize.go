// Package resize is the control loop that makes nodes apply the new sizes of instances and volumes.
// A row has its new size from the request on. An instance also holds its previous one until its
// node has answered, and a VM the one that it runs with until it has ended. An answer counts only
// if the row is still in the situation for which the node was asked; otherwise the task is
// repeated.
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
		if step, due := planInstance(i); due {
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
