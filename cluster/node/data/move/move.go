// Package move is a node's side of moves: it sends instances' data to another node, or receives it
// (docs/adr/0085). A controller drives each attempt by the steps of [task.MoveStep].
//
// An attempt is a two-phase commit, so at most one copy runs and at least one is complete. The
// target records that it is prepared when its copy is durable, and then confirms that. The source
// records the same after that confirmation, which seals it: it no longer runs the instances. Until
// a node is prepared, it undoes the attempt by itself after any failure. Afterwards only the
// controller can commit or undo the attempt. Start reading at [Mover.Step].
package move

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/move/movehost"
	"github.com/ciaocloud/ciao/cluster/node/data/transfer"
	"github.com/ciaocloud/ciao/cluster/node/data/worker"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/cluster/node/storage/trash"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Config configures a mover. Port, Volumes, Trash and Worker are required.
type Config struct {
	Port    *transfer.Port
	Volumes *local.Driver
	Trash   *trash.Trash
	Worker  *worker.Worker
	Ceph    Ceph // nil if the node does not use Ceph

	Bandwidth int64        // bytes per second of a move without its own limit; zero is unlimited
	TimeScale float64      // multiplies every deadline; default 1
	Logger    *slog.Logger // nil logs nothing
}

// Mover runs the steps of moves on one node.
type Mover struct {
	config Config
	host   movehost.Host
	life   context.Context
	group  sync.WaitGroup // of sessions and cleanups

	settling wait.Locks // by attempt

	mu       sync.Mutex
	attempts map[string]*attempt
	failures []failure // of the latest sessions, oldest first
}

// failure is why a session has ended. It answers a step that arrives afterwards.
type failure struct {
	attempt string
	err     error
}

// maxFailures bounds Mover.failures. The next step normally follows within a second.
const maxFailures = 32

var _ movehost.Mover = (*Mover)(nil)

// New returns a mover. Call Recover before any other method.
func New(config Config) *Mover {
	config.TimeScale = cmp.Or(config.TimeScale, 1)
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	return &Mover{config: config, attempts: map[string]*attempt{}}
}

func (m *Mover) scaled(d time.Duration) time.Duration {
	return time.Duration(m.config.TimeScale * float64(d))
}

// Step implements movehost.Mover.
func (m *Mover) Step(ctx context.Context, step task.Move, report task.Report) (result task.Result, err error) {
	if step.Step != task.MoveList && !cluster.ValidID(step.Attempt) {
		return result, fmt.Errorf("%w: %.64q is not the id of an attempt", cluster.ErrInvalid, step.Attempt)
	}
	switch step.Step {
	case task.MoveExpect:
		result.Port, err = m.expect(step)
	case task.MoveBegin:
		return m.begin(ctx, step, report)
	case task.MoveCopy, task.MoveFinish:
		return m.proceed(ctx, step, report)
	case task.MoveInstall, task.MoveDrop, task.MoveForget, task.MoveRelease, task.MoveDiscard:
		result, err = m.settle(ctx, step)
	case task.MoveList:
		result.Attempts = m.list()
	default:
		err = fmt.Errorf("%w: this node's version does not support the step %.32q of a move; upgrade the node", cluster.ErrInvalid, step.Step)
	}
	return result, driver.Classify(err)
}

// interrupted returns an error after which another attempt may succeed.
func interrupted(format string, arguments ...any) error {
	return cluster.WithCause(fmt.Errorf("%w: %s", cluster.ErrUnavailable, fmt.Sprintf(format, arguments...)), cluster.CauseInterrupted)
}

// open registers an attempt, and runs its session. Afterwards it undoes the attempt, unless the
// node is prepared.
func (m *Mover) open(a *attempt, session func(context.Context) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.life.Err() != nil {
		return interrupted("the launcher of %s is stopping", m.host.Name())
	}
	for _, other := range m.attempts {
		if other.ID == a.ID || !other.placed && !other.Dropped && other.overlaps(a.Attempt) {
			return interrupted("%s has yet to clean up after an earlier move of the same data; try again", m.host.Name())
		}
	}
	ctx, cancel := context.WithCancelCause(m.life)
	a.cancel, a.ended = cancel, make(chan struct{})
	m.attempts[a.ID] = a
	m.group.Go(func() {
		defer m.config.Trash.Spare()() // until a failed copy has been removed
		if err := session(ctx); err != nil {
			m.config.Logger.Warn("a move has failed", "attempt", a.ID, "error", err)
			m.update(func() { m.failures = append(m.failures[max(0, len(m.failures)+1-maxFailures):], failure{a.ID, err}) })
		}
		cancel(nil)
		close(a.ended)
		m.collect(a)
	})
	return nil
}

func (m *Mover) find(id string) *attempt {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.attempts[id]
}

// noSession returns the error for a step of an attempt that has no session.
func (m *Mover) noSession(id string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range m.failures {
		if f.attempt == id {
			return f.err
		}
	}
	return interrupted("%s has no session of the move; it may have restarted", m.host.Name())
}

// update changes fields that Mover.mu guards.
func (m *Mover) update(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
}

func (m *Mover) list() (all []task.Attempt) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(m.attempts)) {
		a := m.attempts[id]
		listed := a.Attempt
		if listed.From == "" { // a directory without a record, which is being removed
			continue
		}
		if a.Switched {
			listed.Instances = nil
		} else if a.Outgoing && a.prepared { // a Delete overrides the seal
			listed.Instances = slices.DeleteFunc(slices.Clone(listed.Instances), func(id string) bool { return !a.departure.Has(id) })
		}
		all = append(all, listed)
	}
	return all
}
