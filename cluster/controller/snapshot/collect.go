package snapshot

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/subject"
	"github.com/ciaocloud/ciao/cluster/data/task"
	"github.com/ciaocloud/ciao/cluster/store"
)

const (
	collectEvery = time.Hour
	retryCollect = time.Minute
	// restPerNode, times the number of nodes, is the delay after a round. A round scans every node,
	// so this bounds its share of CPU time in a cluster of any size.
	restPerNode = 100 * time.Microsecond
)

// Collect is the loop that garbage-collects nodes' snapshots and the leftovers of restores, by
// comparing them with the store when a node connects, and then every hour.
func Collect(ctx context.Context, env loop.Env) error {
	if env.Tasks == nil {
		<-ctx.Done()
		return nil
	}
	l := runner{env, loop.NewCalls(env)}
	return loop.Supervise(ctx, env, func(ctx context.Context, workers *loop.Workers) (time.Time, error) {
		view := env.Store.Latest()
		for n := range state.Nodes.All(view) {
			if n.State != cluster.NodeMissing && !n.Unchecked && slices.Contains(n.Features, cluster.FeatureSnapshots) {
				workers.Keep(fmt.Sprint(n.ID, state.Restored(view), n.Evacuated), func(ctx context.Context) error { return l.collectLater(ctx, n.ID) })
			}
		}
		loop.Sleep(ctx, time.Duration(state.Nodes.Len(view))*restPerNode)
		return time.Time{}, nil
	}, state.Nodes, state.Restorations)
}

// collectLater collects, and then waits until that is due again.
func (l runner) collectLater(ctx context.Context, node string) error {
	pause := collectEvery
	if err := l.collect(ctx, node); err != nil && ctx.Err() == nil {
		l.env.Logger.Warn("cannot collect the leftovers of snapshots and restores", slog.String("node", node), slog.Any("error", err))
		pause = retryCollect
	}
	loop.Sleep(ctx, pause)
	return nil
}

// collect relies on two orderings: a row exists before a node hears of its data, and a snapshot is
// ready only after its node has it.
func (l runner) collect(ctx context.Context, node string) error {
	call := func(request task.Request) (task.Result, error) {
		return l.calls.Run(ctx, loop.Call{Node: node, Request: request, Patience: retryCollect})
	}
	recorded := slices.Collect(state.Snapshots.By(l.env.Store.Latest(), state.ByNode, node))
	listed, err := call(task.Request{Key: "collect", Collect: &task.Collect{}})
	if err != nil {
		return err
	}
	for _, s := range recorded {
		if err := l.compare(ctx, s, slices.Contains(listed.Stock.Snapshots, s.ID)); err != nil {
			return err
		}
	}
	var unknown task.Stock
	if err := l.env.Store.View(ctx, func(r store.Reader) error { unknown = leftovers(r, node, listed.Stock); return nil }); err != nil {
		return err
	}
	for _, id := range unknown.Snapshots {
		l.env.Logger.Info("a node has an unknown snapshot; it is told to delete it", slog.String("node", node), slog.String("snapshot", id))
		if _, err := call(eraseRequest(cluster.Snapshot{ID: id})); err != nil {
			return err
		}
	}
	if len(unknown.Restores)+len(unknown.Instances)+len(unknown.Staged) > 0 {
		_, err = call(task.Request{Key: "collect", Collect: &task.Collect{Restores: unknown.Restores, Instances: unknown.Instances, Staged: unknown.Staged}})
	}
	return err
}

// compare marks a lost snapshot as ready if its node has it, and a ready one as lost if not.
func (l runner) compare(ctx context.Context, then cluster.Snapshot, has bool) error {
	if has && then.State != cluster.CopyLost || !has && then.State != cluster.CopyReady {
		return nil
	}
	return l.change(ctx, then.ID, rest, func(tx store.Tx, s cluster.Snapshot) error {
		switch {
		case s.State != then.State:
			return nil
		case has:
			s.State, s.Reason = cluster.CopyReady, ""
			return put(tx, s, cluster.Info, "SnapshotRecovered", "can be used again: its node is back.")
		}
		s.State, s.Reason = cluster.CopyLost, "its node no longer has it"
		return put(tx, s, cluster.Error, "SnapshotLost", "is lost: "+s.Reason+".")
	})
}

// leftovers returns the part of a node's stock that no row needs. It returns nothing until a
// restored store is settled, because that store may lack rows.
func leftovers(r store.Reader, node string, stock task.Stock) (unknown task.Stock) {
	if state.Restored(r) {
		return unknown
	}
	for _, id := range stock.Snapshots {
		if s, err := state.Snapshots.Get(r, id); cluster.ValidID(id) && (err != nil || s.State == cluster.CopyFailed && s.Node == node) {
			unknown.Snapshots = append(unknown.Snapshots, id)
		}
	}
	for _, id := range stock.Restores {
		if restore, err := state.Restores.Get(r, id); err != nil || restore.State != cluster.CopyRunning {
			unknown.Restores = append(unknown.Restores, id)
		}
	}
	for _, id := range stock.Instances {
		if i, err := state.Instances.Get(r, id); err != nil || i.Node != node && i.Restoring == "" {
			unknown.Instances = append(unknown.Instances, id)
		}
	}
	unknown.Staged = slices.DeleteFunc(slices.Clone(stock.Staged), func(id string) bool { return backedUp(r, id) })
	return unknown
}

// backedUp reports whether a volume or an instance may be backed up again.
func backedUp(r store.Reader, id string) bool {
	instance := func(id string) cluster.Instance { i, _ := state.PeekInstance(r, id); return i }
	tenant, wanted := instance(id).Tenant, !subject.OptedOut(instance(id))
	if v := state.Volumes.Peek(r, id); v != nil {
		tenant, wanted = v.Tenant, !v.NoBackup && !subject.UsersOptedOut(*v, instance)
	}
	for repository := range state.Repositories.By(r, state.ByTenant, tenant) {
		if !repository.ReadOnly {
			return wanted && tenant != ""
		}
	}
	return false
}
