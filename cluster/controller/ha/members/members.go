// Package members decides which nodes are controllers. The use cases of a [Manager] record what an
// operator wants in the table of controllers. The leader's loop changes the store's membership to
// match, one step at a time, and gives machines the tasks that change their files and daemons.
//
// # What is guaranteed
//
//   - No step costs the quorum, as far as the latest answers of the controllers show. A learner
//     gets its vote only if it and all voters reach each other, and the number of voters becomes
//     odd.
//   - The CA's key goes only to a node that an operator has promoted within the last ten minutes,
//     that knows the id of its task, and that has not finished it.
//   - A node's certificate sets no address but its own, once, and never one of another controller.
//   - A machine is told to erase its files only after an operator has demoted it.
//   - A removed controller's certificates are revoked, including its admin.pem, except those that
//     a remaining controller also uses.
//   - The rows follow the store's membership, so a new leader continues any step of its
//     predecessor.
//   - While the table is empty, the loop has no timer and writes nothing.
package members

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

const (
	maxVoters   = 5
	maxLearners = cluster.MaxControllers - maxVoters

	// promotionWindow is how long a promoted node may fetch the CA's key, and take to come up.
	promotionWindow = 10 * time.Minute
)

// Values of Manager.Unfit.
var (
	ErrMemoryStore   = state.Conflictf("the store is in memory, so it cannot be replicated; remove controller.store.memory from the cluster file first")
	ErrExternalStore = state.Conflictf("the store is an external etcd; add and remove its controllers by hand, each with the same controller.store")
	ErrEdge          = state.Conflictf("this machine is a member of an edge, whose members share no controller; create a cluster with `ciao init` instead")
	ErrNoLauncher    = state.Conflictf("the controller's machine is not a node, so nothing can reconfigure it; run a launcher there first")
	ErrNoAddress     = state.Conflictf("the controller has no address that other machines can reach; set one with `ciao init --address`")
)

// Member is a member of the replicated store.
type Member struct {
	ID               uint64
	Address          string
	Learner, Started bool
}

// Raft is this controller's member of the store. Its changes are idempotent.
type Raft interface {
	ID() uint64
	Token() string
	// Members includes every change that was made before the call.
	Members(ctx context.Context) ([]Member, error)
	AddLearner(ctx context.Context, address string) (uint64, error)
	Promote(ctx context.Context, id uint64) error
	Remove(ctx context.Context, id uint64) error
}

// Manager implements the use cases, which any controller serves, and the leader's loop.
type Manager struct {
	Store     store.Store
	Self      string // id of this machine's node; it may be empty
	Version   string
	Addresses cluster.ControllerAddresses
	TimeScale float64 // zero is 1

	// Unfit is the reason why no node can be promoted, or nil. If it is set, the fields below are
	// unused.
	Unfit error
	// Raft is nil until this controller has restarted to share its store.
	Raft Raft
	// AuthorityKey returns the CA's key in PEM.
	AuthorityKey func() ([]byte, error)
	// Settings returns the settings that are stored for all controllers.
	Settings func(ctx context.Context) (cluster.ControllerSettings, error)
	// Probe asks the controller at an API address for its report.
	Probe func(ctx context.Context, api string) (cluster.ControllerReport, error)
	// Revoke revokes all certificates with one of the identities in a controller's report.
	Revoke func(identity string) error
}

func (m *Manager) scaled(d time.Duration) time.Duration {
	return time.Duration(cmp.Or(m.TimeScale, 1) * float64(d))
}

// update commits a change even on a full disk, which must not prevent a replacement.
func (m *Manager) update(ctx context.Context, change func(store.Tx) error) error {
	_, err := m.Store.Update(store.MakingRoom(ctx), change)
	return state.Classify(err)
}

// ownRow returns the initial row of a controller that has so far run alone.
func (m *Manager) ownRow() cluster.Controller {
	row := cluster.Controller{Node: m.Self, Role: cluster.ControllerVoter, Since: time.Now().UTC(), Addresses: m.Addresses}
	if m.Raft != nil {
		row.Member = m.Raft.ID()
	}
	return row
}

// Announce records the addresses of a replicated controller at its start. After a restore, which
// leaves no rows, it records the controller as the only one.
func (m *Manager) Announce(ctx context.Context) error {
	if m.Self == "" {
		return nil
	}
	if err := m.Store.Sync(ctx); err != nil {
		return state.Classify(err)
	}
	return m.update(ctx, func(tx store.Tx) error {
		row, err := state.Controllers.Get(tx, m.Self)
		switch {
		case state.Controllers.Len(tx) == 0:
			row = m.ownRow()
		case err != nil, row.Member == 0 && row.Role != cluster.ControllerVoter, row.Addresses == m.Addresses:
			return nil
		}
		row.Addresses = m.Addresses
		return state.Controllers.Put(tx, row)
	})
}

// expired reports whether a promotion has timed out. A start time far in the future counts too, so
// that a clock change cannot extend the time in which a node may fetch the CA's key.
func expired(c cluster.Controller, now time.Time, window time.Duration) bool {
	return now.Sub(c.Since).Abs() >= window
}

// event returns an event whose message has the controller as its subject.
func event(e entry, severity cluster.Severity, reason, format string, args ...any) cluster.Event {
	return cluster.Event{Severity: severity, Node: e.Node, Reason: reason, Message: "Controller " + e.name() + " " + fmt.Sprintf(format, args...) + "."}
}
