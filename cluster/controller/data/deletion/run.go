// Package deletion undoes and purges deletions, which the reconciler records. Its loop purges those
// that have expired or exceed their tenant's limits, and tells nodes to erase the purged ones.
// Start reading at [Undelete] and [Run].
package deletion

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

const (
	perTransaction = 24 // each reads a row, writes it, and may add an event
	perTask        = 96
	// inCeph is the Node of a deletion whose data is in Ceph.
	inCeph = ""
	// retryErasing is the delay after a node fails to erase data, such as an image with clones.
	retryErasing = time.Minute
)

// Run is a loop.Func.
func Run(ctx context.Context, env loop.Env) error {
	calls := loop.NewCalls(env)
	return loop.Supervise(ctx, env, func(ctx context.Context, workers *loop.Workers) (time.Time, error) {
		p := plan(env.Store.Latest(), time.Now())
		for node := range p.erasing {
			workers.Keep(node, func(ctx context.Context) error { return erase(ctx, env, calls, node) })
		}
		return p.due, commit(ctx, env, p.steps)
	}, state.Deletions, state.Nodes, state.Tenants, state.Restorations)
}

func commit(ctx context.Context, env loop.Env, steps []step) error {
	for chunk := range slices.Chunk(steps, perTransaction) {
		if _, err := env.Store.Update(store.MakingRoom(ctx), func(tx store.Tx) (err error) {
			for _, s := range chunk {
				err = errors.Join(err, s.take(tx))
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

func (s step) take(tx store.Tx) error {
	d, err := state.Deletions.Get(tx, s.id)
	if err != nil || !s.forget && (d.Purging || beingUndone(tx, d)) {
		return nil
	}
	if !s.until.IsZero() {
		d.Expires = s.until
		return state.Deletions.Put(tx, d)
	}
	if s.why != "" && !d.Purging {
		message := fmt.Sprintf("The deleted data of %s was erased early, because %s.", subject.Title(d.Subject), s.why)
		err = state.PutEvent(tx, cluster.Event{Severity: cluster.Warning, Tenant: d.Tenant, Node: d.Node, Reason: "DataPurged", Message: message})
	}
	if s.forget {
		return errors.Join(err, state.Deletions.Delete(tx, d.ID))
	}
	return errors.Join(err, state.Deletions.Put(tx, state.Purged(d)))
}

// erase tells a node to erase a batch of purged deletions, and removes their rows.
func erase(ctx context.Context, env loop.Env, calls *loop.Calls, node string) error {
	view := env.Store.Latest()
	var request task.Purge
	var done []step
	for d := range state.Deletions.All(view) {
		if !d.Purging || d.Node != node || len(done) == perTask {
			continue
		}
		if done = append(done, step{id: d.ID, forget: true}); node == inCeph {
			request.Ceph = append(request.Ceph, d.Parts[0].Volume)
		} else {
			request.Local = append(request.Local, d.ID)
		}
	}
	if node == inCeph {
		node = cephNode(view)
	}
	if len(done) == 0 || node == "" {
		return nil
	}
	_, err := calls.Run(ctx, loop.Call{Node: node, Patience: retryErasing, Request: task.Request{Key: "purge", Purge: &request}})
	if err == nil {
		return commit(ctx, env, done)
	}
	loop.Sleep(ctx, retryErasing)
	return fmt.Errorf("erase deleted data on node %s: %w", node, err)
}
