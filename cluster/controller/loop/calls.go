package loop

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/fair"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Limits on one loop's concurrent tasks. Tenants take turns, and no tenant gets all slots of a
// node.
const (
	callsPerTenant        = 8
	callsPerNode          = 3
	callsPerTenantAndNode = 2
)

const (
	noteEvery    = time.Second
	firstPause   = 50 * time.Millisecond // before an interrupted task is repeated
	longestPause = 10 * time.Second
)

// ErrNodeLost ends a call whose node has been deleted or marked as lost.
var ErrNodeLost = errors.New("is lost")

// Calls runs the tasks of one loop on nodes. It is safe for concurrent use.
type Calls struct {
	env     Env
	tenants *fair.Slots
	nodes   sync.Map // *fair.Slots, by id
}

// NewCalls returns a Calls for one loop.
func NewCalls(env Env) *Calls {
	return &Calls{env: env, tenants: fair.NewSlots(fair.Unlimited, callsPerTenant)}
}

// Call is a task for a node.
type Call struct {
	Node    string // id
	Request task.Request
	// Patience is how long the node may be continuously unreachable, or the task interrupted,
	// before the call fails. Zero waits until the node is lost.
	Patience time.Duration
	// Check, if not nil, is called before each attempt. Its error ends the call.
	Check func(store.Reader) error
	// Note, if not nil, stores status changes. It is called at most once a second, and never after
	// Run returns. It must check that its row still expects the task.
	Note func(store.Tx, Status) error
}

// Status is the state of an unfinished call.
type Status struct {
	State    cluster.CopyState // CopyPending or CopyRunning
	Reason   string            // why it is pending
	Progress cluster.CopyProgress
}

// Run waits for a slot and for the node, runs the task, and retries it after interruptions. It
// returns the task's own error, ErrNodeLost, an interruption that outlasted Patience, or the cause
// of ctx. Check ctx before recording a failure.
func (c *Calls) Run(ctx context.Context, call Call) (task.Result, error) {
	if c.env.Tasks == nil {
		return task.Result{}, fmt.Errorf("%w: nodes cannot reach this controller: an operator must set controller.address in the cluster file", cluster.ErrUnavailable)
	}
	note, stop := c.notes(ctx, call.Note)
	defer stop()
	var troubled time.Time
	for retries := 0; ; retries++ {
		begun := time.Now()
		result, err := c.attempt(ctx, call, note)
		if troubled.IsZero() || time.Since(begun) > call.Patience {
			troubled = time.Now()
		}
		switch {
		case err != nil && ctx.Err() != nil:
			return result, context.Cause(ctx)
		case !task.IsInterrupted(err), call.Patience > 0 && time.Since(troubled) >= call.Patience:
			return result, err
		}
		note(Status{State: cluster.CopyPending, Reason: state.Clip(err.Error()) + "; retrying"})
		c.awaitNode(ctx, call.Node, wait.Backoff(firstPause, longestPause, retries))
	}
}

func (c *Calls) attempt(ctx context.Context, call Call, note func(Status)) (task.Result, error) {
	if call.Check != nil {
		if err := call.Check(c.env.Store.Latest()); err != nil {
			return task.Result{}, err
		}
	}
	node, err := state.Nodes.Get(c.env.Store.Latest(), call.Node)
	switch node.ID = call.Node; {
	case err != nil || node.Lost():
		return task.Result{}, fmt.Errorf("%w: node %s %w", cluster.ErrConflict, state.NodeName(node), ErrNodeLost)
	case node.State == cluster.NodeMissing:
		return task.Result{}, task.Interrupted(fmt.Errorf("node %s is not connected", state.NodeName(node)))
	}
	queued := time.AfterFunc(noteEvery, func() { note(Status{State: cluster.CopyPending, Reason: "waiting for other tasks to finish"}) })
	release, err := c.acquire(ctx, call)
	queued.Stop()
	if err != nil {
		return task.Result{}, err
	}
	defer release()
	note(Status{State: cluster.CopyRunning})
	result, err := c.env.Tasks(ctx, call.Node, call.Request, func(p cluster.CopyProgress) {
		p.Step = state.Clip(p.Step)
		note(Status{State: cluster.CopyRunning, Progress: p})
	})
	if task.IsInterrupted(err) {
		err = fmt.Errorf("the task on node %s was interrupted: %w", state.NodeName(node), err)
	}
	return result, err
}

func (c *Calls) acquire(ctx context.Context, call Call) (release func(), err error) {
	ofTenant, err := c.tenants.Acquire(ctx, call.Request.Tenant)
	if err != nil {
		return nil, err
	}
	slots, _ := c.nodes.LoadOrStore(call.Node, fair.NewSlots(callsPerNode, callsPerTenantAndNode))
	ofNode, err := slots.(*fair.Slots).Acquire(ctx, call.Request.Tenant)
	if err != nil {
		ofTenant()
		return nil, err
	}
	return func() { ofNode(); ofTenant() }, nil
}

// awaitNode sleeps, and wakes early if a node is lost, leaves or returns.
func (c *Calls) awaitNode(ctx context.Context, id string, pause time.Duration) {
	presence := func() [3]bool {
		n, err := state.Nodes.Get(c.env.Store.Latest(), id)
		return [3]bool{err == nil, n.State == cluster.NodeMissing, n.Lost()}
	}
	ctx, cancel := context.WithTimeout(ctx, pause)
	defer cancel()
	before := presence()
	for range c.env.Store.Watch(ctx, store.WatchOptions{Buffer: 1, Tables: []string{state.Nodes.Name()}}) {
		if presence() != before {
			return
		}
	}
	<-ctx.Done()
}

// notes stores the latest status that is passed to note, until stop is called.
func (c *Calls) notes(ctx context.Context, put func(store.Tx, Status) error) (note func(Status), stop func()) {
	if put == nil {
		return func(Status) {}, func() {}
	}
	var mu sync.Mutex
	var latest Status
	changed := make(chan struct{}, 1)
	waiting, cancel := context.WithCancel(ctx)
	var writer sync.WaitGroup
	writer.Go(func() {
		var stored Status
		for {
			select {
			case <-waiting.Done():
				return
			case <-changed:
			}
			mu.Lock()
			status := latest
			mu.Unlock()
			if status == stored {
				continue
			}
			if _, err := c.env.Store.Update(ctx, func(tx store.Tx) error { return put(tx, status) }); err != nil && ctx.Err() == nil {
				c.env.Logger.Warn("cannot record the progress of a task", slog.Any("error", err))
			}
			stored = status
			Sleep(waiting, noteEvery)
		}
	})
	note = func(status Status) {
		mu.Lock()
		defer mu.Unlock()
		latest = status
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	return note, func() { cancel(); writer.Wait() }
}
