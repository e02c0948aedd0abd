package usecase

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, tenant string) error {
		const node = "bbbbbbbb-0000-4000-8000-0000000000e0"
		now := time.Now().UTC()
		var err error
		for _, i := range slices.Collect(state.Instances.All(tx)) {
			i.Displaced, i.Spec.Restart = true, cluster.RestartAnyNode
			err = errors.Join(err, state.Instances.Put(tx, i))
		}
		upload := activeImage(tenant)
		upload.ID, upload.Name, upload.State, upload.Holder = "bbbbbbbb-0000-4000-8000-0000000000e2", "held", cluster.ImageUploading, "192.0.2.2:8889"
		return errors.Join(err,
			state.Images.Put(tx, upload),
			state.ControllerSettings.Put(tx, state.SettingsRow{Key: "cluster", Sealed: []byte{1}}),
			state.Controllers.Put(tx, cluster.Controller{
				Node:      node,
				Role:      cluster.ControllerLearner,
				Since:     now,
				Ticket:    "ticket",
				Demote:    true,
				Addresses: cluster.ControllerAddresses{API: "192.0.2.2:8889", Scheduler: "192.0.2.2:8888", Store: "192.0.2.2:8896"},
				Member:    2,
				Task:      cluster.MachineTask{Kind: cluster.TaskAdopt, ID: "task"},
				Problem:   "no room",
				Adopted:   "0123456789abcdef",
				Down:      now,
				Report: cluster.ControllerReport{
					Node:          node,
					Version:       "0.4",
					Identities:    []string{"bbbbbbbb-0000-4000-8000-0000000000e1"},
					Cause:         cluster.CauseNoQuorum,
					Reason:        "no quorum",
					Member:        2,
					Unreached:     []uint64{1},
					NoScheduler:   true,
					MissingImages: 1,
					Differing:     []string{"scheduler.placement"},
				},
			}))
	})
}

// putVoter records a node's controller, which is up unless down is set.
func (w *world) putVoter(node string, member uint64, down time.Time) {
	w.t.Helper()
	row := cluster.Controller{
		Node:   node,
		Role:   cluster.ControllerVoter,
		Member: member,
		Down:   down,
		Report: cluster.ControllerReport{Node: node, Member: member},
	}
	if _, err := w.db.Update(w.ctx, func(tx store.Tx) error { return state.Controllers.Put(tx, row) }); err != nil {
		w.t.Fatal(err)
	}
}

func TestControllerGoesWithItsNode(t *testing.T) {
	for name, test := range map[string]struct {
		connected bool
		remove    func(w *world, node string) error
	}{
		"delete": {remove: func(w *world, node string) error { return w.c.DeleteNode(w.ctx, node) }},
		"leave": {connected: true, remove: func(w *world, node string) error {
			_, _, err := w.c.Leave(w.ctx, node, Departure{})
			return err
		}},
		"leave by force": {remove: func(w *world, node string) error {
			_, _, err := w.c.Leave(w.ctx, node, Departure{Lost: true})
			return err
		}},
		"replace": {remove: func(w *world, _ string) error {
			_, err := w.ask(JoinRequest{Secret: w.secret(0), Name: "node-02", CSR: newCSR(w.t), Replace: true})
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				node := w.fake.addNode(2)
				w.untilNode(node, cluster.NodeReady)
				if !test.connected {
					w.fake.disconnect(node)
					w.untilNode(node, cluster.NodeMissing)
				}
				w.putVoter(node, 1, time.Now())
				if err := test.remove(w, node); !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), "last controller") {
					t.Errorf("for the last controller: %v", err)
				}
				if n, err := w.c.Node(w.ctx, node); err != nil || n.Evacuated {
					t.Errorf("after the refusal the node is %+v, %v", n, err)
				}
				w.putVoter("second", 2, time.Time{})
				w.putVoter("third", 3, time.Time{})
				if err := test.remove(w, node); err != nil {
					t.Fatal(err)
				}
				if row, err := state.Controllers.Get(w.db.Latest(), node); err != nil || !row.Demote {
					t.Errorf("its controller is %+v, %v", row, err)
				}
			})
		})
	}
}
