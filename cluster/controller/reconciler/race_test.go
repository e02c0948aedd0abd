package reconciler

import (
	"errors"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// Of two that would lead, each places another member of a group that has no node yet: the second
// must see what the first did.
func TestTwoLeadersDoNotSplitAGroup(t *testing.T) {
	for name, test := range map[string]struct {
		needs cluster.Requirements
		nodes [2]string // that would break the group
	}{
		"together": {cluster.Requirements{Together: "g"}, [2]string{uuid.NewString(), uuid.NewString()}},
		"spread":   {cluster.Requirements{Spread: "g"}, [2]string{"11111111-1111-4111-8111-111111111111", "11111111-1111-4111-8111-111111111111"}},
	} {
		t.Run(name, func(t *testing.T) {
			memory := memstore.New()
			one := openRows(t, memory)
			ids := [2]string{uuid.NewString(), uuid.NewString()}
			looptest.Write(t, one, func(tx store.Tx) error {
				for _, id := range ids {
					member := cluster.Instance{ID: id, Name: id, Tenant: "red", Spec: cluster.WorkloadSpec{Requirements: test.needs},
						State: cluster.Pending, Desired: cluster.WantActive, Generation: 1}
					if err := state.Instances.Create(tx, member); err != nil {
						return err
					}
				}
				return state.Usages.Put(tx, state.UsageRow{Tenant: "red"})
			})
			other := openRows(t, memory)
			record := func(tx store.Tx, k int) error {
				r := &Reconciler{}
				r.placed(payload.Placed{Decisions: []payload.Decision{{Instance: ids[k], Generation: 1, Node: test.nodes[k]}}})
				_, err := r.edits[0].apply(tx)
				return err
			}
			attempts := 0
			_, err := one.Update(t.Context(), func(tx store.Tx) error {
				err := record(tx, 0)
				if attempts++; attempts == 1 { // the other is quicker
					_, raced := other.Update(t.Context(), func(tx store.Tx) error { return record(tx, 1) })
					err = errors.Join(err, raced)
				}
				return err
			})
			if err != nil || attempts != 2 {
				t.Errorf("the first recorded after %d attempts (%v), want it to see that it lost", attempts, err)
			}
			if nodes := [2]string{nodeOf(t, one, ids[0]), nodeOf(t, one, ids[1])}; nodes != [2]string{"", test.nodes[1]} {
				t.Errorf("the members are on %q, want only the second to have its node", nodes)
			}
		})
	}
}

// openRows opens the same rows as another process would.
func openRows(t *testing.T, memory *memstore.Memory) *store.DB {
	t.Helper()
	db, err := store.Open(t.Context(), memory.Backend(), state.Schema(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

func nodeOf(t *testing.T, db *store.DB, id string) (node string) {
	t.Helper()
	err := db.View(t.Context(), func(r store.Reader) error {
		i, err := state.Instances.Get(r, id)
		node = i.Node
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return node
}
