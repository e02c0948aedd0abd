package evacuation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Run is the loop. While no node is evacuated with its data, it follows only the table of nodes.
func Run(ctx context.Context, env loop.Env) error {
	ctx = store.MakingRoom(ctx) // an evacuation must finish on a full disk, too
	return loop.Follow(ctx, env, func(ctx context.Context) (never time.Time, err error) {
		if len(evacuated(env.Store.Latest())) == 0 {
			return never, nil
		}
		ctx, idle := context.WithCancel(ctx)
		defer idle()
		return never, loop.Follow(ctx, env, func(ctx context.Context) (time.Time, error) {
			if len(evacuated(env.Store.Latest())) == 0 {
				idle()
			}
			return round(ctx, env)
		}, state.Nodes, state.Instances, state.Volumes, state.Snapshots, state.Services, state.Moves, state.Grants)
	}, state.Nodes)
}

func evacuated(r store.Reader) []cluster.Node {
	return slices.DeleteFunc(slices.Collect(state.EvacuatedNodes(r)), func(n cluster.Node) bool { return !n.WithData })
}

// round takes the next steps of all evacuations.
func round(ctx context.Context, env loop.Env) (due time.Time, err error) {
	r := env.Store.Latest()
	for _, n := range evacuated(r) {
		d := plan(observer{r, env.Overcommit, n}.situation())
		err = errors.Join(err, cluster.Wrap(apply(ctx, env, n, d), "evacuate node %s", n.ID))
		if due.IsZero() || !d.due.IsZero() && d.due.Before(due) {
			due = d.due
		}
	}
	return due, err
}

// errOutdated ends a transaction whose plan is out of date. The change causes another round.
var errOutdated = errors.New("the plan is outdated")

// apply writes a decision. Each step is a transaction, so one that fails blocks no other.
func apply(ctx context.Context, env loop.Env, planned cluster.Node, d decision) (problem error) {
	step := func(change func(store.Tx, cluster.Node) error) bool {
		_, err := env.Store.Update(ctx, func(tx store.Tx) error {
			n, err := state.Nodes.Get(tx, planned.ID)
			if err != nil || !n.WithData || !n.Requested.Equal(planned.Requested) {
				return errOutdated
			}
			return change(tx, n)
		})
		if !errors.Is(err, errOutdated) {
			problem = errors.Join(problem, err)
		}
		return err == nil
	}
	for _, id := range d.withdraw {
		step(func(tx store.Tx, _ cluster.Node) error { return withdraw(tx, id) })
	}
	if len(d.restart) > 0 {
		step(func(tx store.Tx, n cluster.Node) error { return restart(tx, n, d.restart) })
	}
	for _, c := range d.begin {
		if d.room > 0 && step(func(tx store.Tx, n cluster.Node) error { return begin(tx, env.Overcommit, n, c) }) {
			d.room--
		}
	}
	return problem
}

func begin(tx store.Tx, overcommit cluster.Overcommit, n cluster.Node, c item) error {
	m, err := move.Preview(tx, overcommit, c.request)
	if err != nil || m.From != n.ID { // an earlier step has used the capacity, or begun this move
		return errOutdated
	}
	for _, id := range servicesOf(tx, m.Instances) {
		granted, err := service.TakeTurn(tx, id, m.Instances)
		if err != nil {
			return err
		}
		if !granted {
			return errOutdated
		}
	}
	if _, err := move.Begin(tx, overcommit, c.request); err != nil {
		return err
	}
	return state.Nodes.Put(tx, n) // so that a concurrent End sees the move
}

// restart leaves instances to the reconciler and their services, which follow the node's row.
func restart(tx store.Tx, n cluster.Node, ids []string) error {
	n.NotLive = slices.Concat(n.NotLive, ids)
	message := fmt.Sprintf("Node %s cannot migrate a VM live, so %d of its instances restart on other nodes.", state.NodeName(n), len(ids))
	return errors.Join(state.Nodes.Put(tx, n), state.PutEvent(tx, cluster.Event{Severity: cluster.Warning, Node: n.ID, Reason: "NotLive", Message: message}))
}
