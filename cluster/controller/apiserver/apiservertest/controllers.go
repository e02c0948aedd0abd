package apiservertest

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/ha/members"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
)

// Machines are the ids of the nodes of NewPromotable, which are named first, second and third.
var Machines = [3]string{"00000000-0000-4000-8000-000000000001", "00000000-0000-4000-8000-000000000002", "00000000-0000-4000-8000-000000000003"}

// AuthorityKey stands for the CA's key in the orders of promoted nodes.
const AuthorityKey = "the key of the CA"

// NewPromotable is NewStill with the rows of three nodes. The API's controller is on the first, and
// syncs before requests as if it shared its store.
func NewPromotable(t testing.TB) *API {
	t.Helper()
	a := newAPI(t, memstore.New(), promotable)
	a.createTenants()
	a.Change(func(tx store.Tx) (err error) {
		for i, name := range []string{"first", "second", "third"} {
			address := netip.AddrFrom4([4]byte{127, 0, 0, byte(i + 1)})
			err = errors.Join(err, state.Nodes.Put(tx, cluster.Node{
				ID:        Machines[i],
				Hostname:  name,
				State:     cluster.NodeReady,
				Version:   "test",
				Features:  cluster.Features(),
				Underlay:  []netip.Addr{address},
				Addresses: []netip.Addr{address},
			}))
		}
		return err
	})
	return a
}

// AddressesOf returns the addresses of a machine as a controller. Only the first one's API exists.
func (a *API) AddressesOf(machine int) cluster.ControllerAddresses {
	at := func(port int) string { return fmt.Sprintf("127.0.0.%d:%d", machine+1, port) }
	addresses := cluster.ControllerAddresses{API: at(1), Scheduler: at(2), Store: at(3)}
	if machine == 0 {
		addresses.API = a.Address
	}
	return addresses
}

// PutVoter stores a machine's row as a serving voter, after applying each change to it.
func (a *API) PutVoter(machine int, change ...func(*cluster.Controller)) {
	id, member := Machines[machine], uint64(machine+1)
	row := cluster.Controller{
		Node:      id,
		Role:      cluster.ControllerVoter,
		Since:     time.Now(),
		Addresses: a.AddressesOf(machine),
		Member:    member,
		Report:    cluster.ControllerReport{Node: id, Version: "test", Member: member},
	}
	for _, one := range change {
		one(&row)
	}
	a.Change(func(tx store.Tx) error { return state.Controllers.Put(tx, row) })
}

// SetQuorum makes the syncs of NewPromotable fail or succeed.
func (a *API) SetQuorum(has bool) { a.noQuorum.Store(!has) }

func (a *API) sync(ctx context.Context) error {
	if a.noQuorum.Load() { // with a cause, so that it is not retried
		return cluster.WithCause(fmt.Errorf("%w: the store has no quorum", cluster.ErrUnavailable), cluster.CauseNoQuorum)
	}
	return a.db.Sync(ctx)
}

func (a *API) members(kind kind) *members.Manager {
	m := &members.Manager{Store: a.db, Version: "test", Addresses: a.AddressesOf(0)}
	if kind == lone {
		m.Unfit = members.ErrMemoryStore
		return m
	}
	m.Self, m.Raft = Machines[0], rowsAsRaft{db: a.db}
	m.AuthorityKey = func() ([]byte, error) { return []byte(AuthorityKey), nil }
	m.Settings = func(context.Context) (cluster.ControllerSettings, error) { return cluster.ControllerSettings{}, nil }
	return m
}

// rowsAsRaft derives the Raft membership from the controllers' rows. Only the leader's loop, which
// does not run in these tests, would change the membership.
type rowsAsRaft struct {
	members.Raft
	db *store.DB
}

func (rowsAsRaft) ID() uint64    { return 1 }
func (rowsAsRaft) Token() string { return "token" }

func (r rowsAsRaft) Members(context.Context) (all []members.Member, _ error) {
	for row := range state.Controllers.All(r.db.Latest()) {
		if row.Member != 0 {
			all = append(all, members.Member{ID: row.Member, Address: row.Addresses.Store})
		}
	}
	return all, nil
}
