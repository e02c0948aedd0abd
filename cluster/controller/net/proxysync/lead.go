// Package proxysync is the control loop that keeps the nodes' ingress proxies up to date (ADR 80).
// It computes the state of each node's proxy, sends it over one stream per node, and records what
// the nodes report. Start reading at leader.round.
//
// # What is guaranteed
//
//   - A state has only routes that [route.Resolve] admits.
//   - An instance is marked as Routed before any node learns of it. The mark stays until every
//     connected node has dropped the instance and finished its requests. A disconnected node is
//     awaited for [routing.Silence], also after a change of the leader.
//   - A link's address is released only after its node has confirmed a state without it, has been
//     deleted, or has been away for five minutes.
//   - A slow or dead node delays no other node's state.
//   - The last cluster.IngressNode outlives all links and marks. Without such a row, a disabled
//     ingress only watches its own tables.
package proxysync

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
)

// Run is the loop.
func Run(ctx context.Context, env loop.Env) error {
	ctx = store.MakingRoom(ctx) // stops and deletions wait for this loop, also on a full disk
	// Nodes may have become ingress nodes after the backup was made.
	sweep := state.Restored(env.Store.Latest()) && state.Ingress.Len(env.Store.Latest()) > 0
	for ; ctx.Err() == nil; sweep = false {
		if !sweep {
			var err error
			if sweep, err = awaitWork(ctx, env); err != nil {
				return err
			}
		}
		newLeader(env, sweep).run(ctx)
	}
	return nil
}

func hasWork(r store.Reader) bool {
	return route.Settings(r).Enabled() || state.IngressNodes.Len(r) > 0
}

// awaitWork waits until the ingress has work, or a restore of the store completes. After a restore,
// nodes may run a proxy even if the store has no record of an ingress.
func awaitWork(ctx context.Context, env loop.Env) (settled bool, err error) {
	ctx, found := context.WithCancel(ctx)
	defer found()
	unsettled := false
	err = loop.Follow(ctx, env, func(context.Context) (time.Time, error) {
		view := env.Store.Latest()
		settled, unsettled = unsettled && !state.Restored(view), state.Restored(view)
		if settled || hasWork(view) {
			found()
		}
		return time.Time{}, nil
	}, state.Ingress, state.IngressNodes, state.Restorations)
	return settled, err
}

// timing holds the loop's durations, scaled.
type timing struct {
	heartbeat, silence time.Duration
	redial             time.Duration // initial backoff; it doubles up to heartbeat
	reconnect          time.Duration // grace period before a node with a broken stream counts as failed
	abandon            time.Duration // how long a disconnected node keeps links that it should drop
	claim              time.Duration // how long a new holder may try to claim the address; longer than its lease
}

func timingOf(scale float64) timing {
	scaled := func(d time.Duration) time.Duration { return time.Duration(float64(d) * cmp.Or(scale, 1)) }
	return timing{
		heartbeat: scaled(routing.Heartbeat),
		silence:   scaled(routing.Silence),
		redial:    scaled(100 * time.Millisecond),
		reconnect: scaled(time.Second),
		abandon:   scaled(5 * time.Minute),
		claim:     scaled(90 * time.Second),
	}
}

// leader runs while the ingress is enabled or is being removed. Its fields belong to the goroutine
// of run.
type leader struct {
	env    loop.Env
	timing timing

	model    model
	keyring  keyring
	outdated outdated
	version  uint64 // of the newest states; all nodes have the same

	peers    map[string]*peer // by node
	running  sync.WaitGroup   // their goroutines
	reported chan struct{}    // a peer's report has changed

	sweep      bool              // the next resync treats all nodes as strays
	strays     map[string]bool   // nodes that may run a proxy that the store does not know
	challenges map[string]uint64 // token → first version with it
	leaving    map[string]uint64 // Routed instance that is no backend → first version without it
	links      links
	floating   floating
}

func newLeader(env loop.Env, sweep bool) *leader {
	timing := timingOf(env.TimeScale)
	return &leader{
		env:      env,
		timing:   timing,
		model:    model{backends: map[string]map[string][]routing.Backend{}},
		keyring:  keyring{keys: env.Keys, logger: env.Logger},
		outdated: outdated{services: map[string]bool{}},
		peers:    map[string]*peer{},
		reported: make(chan struct{}, 1),
		sweep:    sweep,
		strays:   map[string]bool{},
		leaving:  map[string]uint64{},
		links:    links{subnets: map[string]bool{}},
		floating: floating{patience: timing.claim},
	}
}

const (
	retryAfter      = time.Second // a round that failed
	commitsPerRound = 256
)

// run returns when ctx ends, the store closes, or nothing of the ingress is left.
func (l *leader) run(ctx context.Context) {
	defer l.running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	commits := l.env.Store.Watch(ctx, store.WatchOptions{Tables: watched(), Ready: commitsPerRound})
	var alarm <-chan time.Time
	for {
		due := true
		select {
		case commit, open := <-commits: // the first is a resync
			if !open {
				return
			}
			due = l.follow(commit)
		case <-l.reported:
		case <-alarm:
		}
		for range len(commits) {
			due = l.follow(<-commits) || due
		}
		if !due {
			continue
		}
		next, err := l.round(ctx)
		switch alarm = nil; {
		case ctx.Err() != nil:
			return
		case err != nil:
			l.env.Logger.Warn("cannot update the ingress; retrying", slog.Any("error", err))
			alarm = time.After(retryAfter)
		case !hasWork(l.env.Store.Latest()):
			return
		case !next.IsZero():
			alarm = time.After(time.Until(next))
		}
	}
}

// round writes the rows that new states depend on, publishes the states, and then releases the
// instances and links that the nodes have confirmed as unused. It returns the time of the next
// deadline.
func (l *leader) round(ctx context.Context) (next time.Time, err error) {
	// A failed write must not keep a revoked route in service, so the round continues after errors.
	err = l.enrol(ctx)
	view, now := l.env.Store.Latest(), time.Now()
	l.tendPeers(view, now)
	l.updateModel(view, now)
	err = errors.Join(err, l.addLinks(ctx), l.updateBackends(ctx), l.placeAddress(ctx, view, now))
	l.publish(ctx)

	reports := l.reports() // after publish, so that a node that is not open yet gets no older state
	err = errors.Join(err, l.unmark(ctx, reports, now), l.releaseLinks(ctx, reports, now), l.record(ctx, view, reports, now), l.retire(ctx, view, reports))
	deadlines := []time.Time{l.floating.giveUp, l.keyring.due}
	for _, r := range reports {
		deadlines = append(deadlines, r.deadlines(l.timing)...)
	}
	if deadlines = slices.DeleteFunc(deadlines, func(at time.Time) bool { return !at.After(now) }); len(deadlines) > 0 {
		next = slices.MinFunc(deadlines, time.Time.Compare)
	}
	return next, err
}

// publish hands the peers their states, under a new version if any has changed.
func (l *leader) publish(ctx context.Context) {
	view, states, changed := l.env.Store.Latest(), map[string]routing.State{}, l.version == 0
	for node, p := range l.peers {
		s := l.model.stateOf(view, node)
		s.Settings.Holds = s.Settings.Holds || s.Settings.Enabled && l.floating.keeps(node, p.report())
		states[node] = s
		changed = changed || p.state.Version == 0 || !s.Since(&p.state).Empty()
	}
	if changed {
		l.version++
		for node, p := range l.peers {
			s, first := states[node], p.state.Version == 0
			s.Version = l.version
			if p.publish(s); first {
				ctx, stop := context.WithCancel(ctx)
				p.stop = stop
				l.running.Go(func() { p.run(ctx) })
			}
		}
	}
	challenges := map[string]uint64{}
	for _, c := range l.model.routes.challenges {
		challenges[c.Token] = cmp.Or(l.challenges[c.Token], l.version)
	}
	l.challenges = challenges
}

func (l *leader) reports() map[string]report {
	reports := make(map[string]report, len(l.peers))
	for node, p := range l.peers {
		reports[node] = p.report()
	}
	return reports
}

// Limits at which a batch is committed. They leave room for one more row of the largest size.
const (
	batchOperations = 32
	batchBytes      = (store.MaxTransactionBytes - store.MaxRowBytes) / 2
)

// inBatches calls change for each key, in few transactions, until one fails. change returns the
// size of the row that it has written. It may be called again for a key, as in store.Update.
func (l *leader) inBatches(ctx context.Context, keys []string, change func(store.Tx, string) (int64, error)) (committed int, err error) {
	for committed < len(keys) {
		var next int
		_, err := l.env.Store.Update(ctx, func(tx store.Tx) error {
			var bytes int64
			for next = committed; next < len(keys) && tx.Operations() < batchOperations && bytes < batchBytes; next++ {
				size, err := change(tx, keys[next])
				if err != nil {
					return err
				}
				bytes += size
			}
			return nil
		})
		if err != nil {
			return committed, err
		}
		committed = next
	}
	return committed, nil
}
