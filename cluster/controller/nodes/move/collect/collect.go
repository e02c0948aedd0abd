// Package collect is the control loop that cleans up what moves have left on nodes. It settles the
// attempts that no unfinished move owns: a node was unreachable when the move ended, the move was
// deleted with its tenant, or the store was restored from a backup.
//
// A source erases its copy only after the target has confirmed that it has installed its own, and
// the store no longer records the resources on the source. A source resumes only if the target can
// no longer start. Start reading at settleSource.
package collect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	firstRetry   = time.Second
	longestRetry = time.Minute
	// restPerNode, times the number of nodes, is the delay after a round. A round scans every node,
	// so this bounds its share of CPU time.
	restPerNode = 100 * time.Microsecond
)

type collector struct {
	env   loop.Env
	calls *loop.Calls

	mu       sync.Mutex
	listings map[string]listing      // of the connected nodes, by id
	owned    map[string]cluster.Move // the unfinished moves of the last round, by attempt
	serial   int
}

// listing is the latest occasion to list a node's attempts.
type listing struct {
	serial int
	done   bool
}

// Run is the loop. It lists a node's attempts when the term begins, when the node connects, and
// when an attempt from or to the node has ended. Otherwise it sends nothing.
func Run(ctx context.Context, env loop.Env) error {
	if env.Tasks == nil {
		<-ctx.Done()
		return nil
	}
	c := &collector{env: env, calls: loop.NewCalls(env), listings: map[string]listing{}}
	// A sealed instance stays down until it is settled, so this must work on a full disk, too.
	return loop.Supervise(store.MakingRoom(ctx), env, c.round, state.Nodes, state.Moves)
}

func (c *collector) round(ctx context.Context, workers *loop.Workers) (time.Time, error) {
	view := c.env.Store.Latest()
	defer loop.Sleep(ctx, time.Duration(state.Nodes.Len(view))*restPerNode)
	c.mu.Lock()
	defer c.mu.Unlock()
	owned := map[string]cluster.Move{}
	for m := range state.UnfinishedMoves(view) {
		if m.Attempt != "" {
			owned[m.Attempt] = m
		}
	}
	for attempt, m := range c.owned {
		if _, still := owned[attempt]; !still {
			delete(c.listings, m.From)
			delete(c.listings, m.To)
		}
	}
	c.owned = owned
	for n := range state.Nodes.All(view) {
		if n.State == cluster.NodeMissing || !slices.Contains(n.Features, cluster.FeatureMoves) {
			delete(c.listings, n.ID) // only a missing node can be deleted
			continue
		}
		l, known := c.listings[n.ID]
		if !known {
			c.serial++
			l = listing{serial: c.serial}
			c.listings[n.ID] = l
		}
		if !l.done {
			workers.Keep(fmt.Sprint(l.serial), func(ctx context.Context) error { return c.finish(ctx, n.ID, l) })
		}
	}
	return time.Time{}, nil
}

// finish collects on a node until that succeeds.
func (c *collector) finish(ctx context.Context, node string, l listing) error {
	for retries := 0; ; retries++ {
		err := c.collect(ctx, node)
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			break
		}
		c.env.Logger.Warn("cannot settle the leftovers of moves yet; retrying", "node", node, "error", err)
		loop.Sleep(ctx, wait.Backoff(firstRetry, longestRetry, retries))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.listings[node] == l {
		c.listings[node] = listing{serial: l.serial, done: true}
	}
	return nil
}

// collect settles a node's attempts concurrently, because each may wait for another node.
func (c *collector) collect(ctx context.Context, node string) error {
	listed, err := c.call(ctx, node, task.MoveList, "")
	if err != nil {
		return err
	}
	failures := make([]error, len(listed.Attempts))
	var group sync.WaitGroup
	for k, a := range listed.Attempts {
		group.Go(func() { failures[k] = cluster.Wrap(c.settle(ctx, node, a), "attempt %s", state.Clip(a.ID)) })
	}
	group.Wait()
	return errors.Join(failures...)
}

// call runs a step. It waits for a disconnected node until that is marked as lost.
func (c *collector) call(ctx context.Context, node string, step task.MoveStep, attempt string) (task.Result, error) {
	request := task.Request{Key: "settle/" + string(step) + "/" + attempt, Move: &task.Move{Step: step, Attempt: attempt}}
	return c.calls.Run(ctx, loop.Call{Node: node, Request: request})
}
